package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

// Every command has a one-line description and an example, and validates its arguments.
func TestEveryCommandIsDescribed(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Short == "" || !unicode.IsUpper(rune(cmd.Short[0])) || strings.HasSuffix(cmd.Short, ".") {
			t.Errorf("%s has the description %q, want a capitalized phrase without a period", cmd.CommandPath(), cmd.Short)
		}
		if !strings.Contains(cmd.Example, cmd.CommandPath()) {
			t.Errorf("the examples of %s do not use it: %q", cmd.CommandPath(), cmd.Example)
		}
		if cmd.Runnable() && cmd.Args == nil && !strings.Contains(cmd.Use, "...") && cmd.Name() != "help" {
			t.Errorf("%s does not validate its arguments", cmd.CommandPath())
		}
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRootCommand(newProgram(&console{})))
}

// An empty argument, such as an unset shell variable, must not count as an omitted one.
func TestEmptyOptionalArgumentIsRejected(t *testing.T) {
	for _, line := range []string{"cluster recover", "cluster transfer", "channel ls", "silence", "silence nsqd", "silence orders", "silence delete nsqd", "peek orders", "pub orders", "tls issue queue1"} {
		root := newRootCommand(newProgram(&console{}))
		cmd, args, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		var f *failure
		if err := cmd.ValidateArgs(append(args, "")); !errors.As(err, &f) || f.code != exitUsage || !strings.Contains(f.Error(), "is empty") {
			t.Errorf("%s '': %v, want a usage error for the empty argument", line, err)
		}
	}
}

func TestConfirmationRequiresYes(t *testing.T) {
	tests := []struct {
		typed string
		ok    bool
	}{
		{"yes\n", true}, {" yes \r\n", true}, {"yes", true}, {"y\n", false}, {"no\n", false}, {"\n", false}, {"", false}, {"yes please\n", false},
	}
	for _, tt := range tests {
		if got := saysYes(t.Context(), strings.NewReader(tt.typed)); got != tt.ok {
			t.Errorf("%q means yes: %v, want %v", tt.typed, got, tt.ok)
		}
	}
	con := &console{stdin: strings.NewReader("yes\n"), stderr: io.Discard}
	var f *failure
	if err := con.confirm(t.Context(), false, "Really?"); !errors.As(err, &f) || f.code != exitUsage {
		t.Errorf("without a terminal: %v, want a refusal with code %d", err, exitUsage)
	}
	if err := con.confirm(t.Context(), true, "Really?"); err != nil {
		t.Errorf("with --yes: %v", err)
	}
}

func TestPatternMatchesWholeNames(t *testing.T) {
	tests := []struct {
		source, name string
		ok           bool
	}{
		{"orders", "orders", true}, {"orders", "reorders", false}, {"a|b", "a", true}, {"a|b", "ab", false}, {"test.*", "test-1", true}, {"", "x", false},
	}
	for _, tt := range tests {
		var m pattern
		if err := m.Set(tt.source); err != nil {
			t.Fatal(err)
		}
		if got := m.ok(tt.name); got != tt.ok {
			t.Errorf("%q matches %q: %v, want %v", tt.source, tt.name, got, tt.ok)
		}
	}
	if m := (pattern{}); m.given() || !m.ok("x") {
		t.Error("an unset pattern does not match every name")
	}
}

func TestConfirmationPromptStatesTheConsequences(t *testing.T) {
	objects := []object{
		{Topic: "orders", Messages: 10206, Clients: 2, Nodes: []string{"a", "b"}},
		{Topic: "audit", Channel: "eyes", Nodes: []string{"b"}},
	}
	want := "Delete orders, audit/eyes? This discards 10,206 messages on 2 nsqds and disconnects 2 consumers."
	if got := confirmationPrompt(deleteAction, objects); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	many := make([]object, 7)
	for i := range many {
		many[i] = object{Topic: string(rune('a' + i)), Nodes: []string{"a"}}
	}
	want = "Empty a, b, c, d, e and 2 more? This discards 0 messages on 1 nsqd."
	if got := confirmationPrompt(emptyAction, many); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A bundle can be written to a pipe, and each of its files stays within the size limit.
func TestBundleToStdout(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		var stdout, stderr bytes.Buffer
		code := runInTest(t.Context(), t, []string{"debug", "bundle", "-f", "-", "--lookupd-http-address", l.HTTP}, strings.NewReader(""), &stdout, &stderr, func(string) (string, bool) { return "", false })
		if code != exitOK {
			t.Fatalf("code %d: %s", code, stderr.String())
		}
		gz, err := gzip.NewReader(&stdout)
		if err != nil {
			t.Fatal(err)
		}
		files := 0
		for r := tar.NewReader(gz); ; files++ {
			h, err := r.Next()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if h.Size > bundleFile || h.Mode != 0o600 || !strings.HasPrefix(h.Name, "nsqctl-bundle-") || strings.Contains(h.Name, "..") {
				t.Errorf("file %s has %d bytes and mode %o, want a bounded file with mode 600 in the bundle's directory", h.Name, h.Size, h.Mode)
			}
		}
		if files < 10 {
			t.Errorf("%d files, want at least 10", files)
		}
	})
}

// The total size is limited, and the manifest names the omitted files.
func TestBundleIsBounded(t *testing.T) {
	var out bytes.Buffer
	b := newBundle(newProgram(&console{}), &out, "folder", time.Unix(0, 0))
	b.written = bundleTotal - 10
	b.add("fits", make([]byte, 10), nil)
	b.add("does not", make([]byte, 1), nil)
	b.add("cut", nil, errTruncated)
	b.add("failed", nil, errors.New("http://u:p@h says no"))
	if err := b.close(); err != nil {
		t.Fatal(err)
	}
	got := b.manifest.Files
	if got[0] != (manifestFile{Name: "cut", Cut: true}) || got[1].Error != "the bundle reached its size limit of 512MiB" || got[2].Error != "http://***@h says no" || got[3] != (manifestFile{Name: "fits", Bytes: 10}) {
		t.Errorf("the manifest is %+v, want one truncated, two failed and one complete file", got)
	}
	if b.failures() != 2 {
		t.Errorf("%d failures, want 2", b.failures())
	}
}

// A pageCounter counts the pages that are written to it, and calls end at page number most.
type pageCounter struct {
	pages, most int
	end         func()
}

func (w *pageCounter) Write(b []byte) (int, error) {
	w.pages++
	if w.pages == w.most {
		w.end()
	}
	return len(b), nil
}

func TestWatchRepeatsTheOutputUntilInterrupted(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		out := &pageCounter{most: 3, end: cancel}
		var stderr bytes.Buffer
		code := runInTest(ctx, t, []string{"status", "--watch=100ms", "--lookupd-http-address", l.HTTP}, strings.NewReader(""), out, &stderr, func(string) (string, bool) { return "", false })
		if code != exitOK || out.pages != 3 || stderr.Len() > 0 {
			t.Errorf("code %d after %d pages, stderr %q; want 0 after 3", code, out.pages, stderr.String())
		}
	})
}
