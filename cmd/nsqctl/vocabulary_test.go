package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func newTestRoot() *cobra.Command { return newRootCommand(newProgram(&console{})) }

// runOffline runs a command line that makes no request.
func runOffline(ctx context.Context, t *testing.T, args ...string) (code int, output string) {
	var out bytes.Buffer
	code = runInTest(ctx, t, args, strings.NewReader(""), &out, &out, func(string) (string, bool) { return "", false })
	return code, out.String()
}

func TestEveryNounAcceptsTheSameVerbs(t *testing.T) {
	walk(newTestRoot(), func(noun *cobra.Command) {
		byWord := make(map[string]*cobra.Command)
		for _, cmd := range noun.Commands() {
			for _, word := range append([]string{cmd.Name()}, cmd.Aliases...) {
				if other := byWord[word]; other != nil {
					t.Errorf("%q names both %s and %s", word, other.CommandPath(), cmd.CommandPath())
				}
				byWord[word] = cmd
			}
		}
		for _, set := range verbs {
			for _, verb := range set {
				if byWord[verb] != byWord[set[0]] {
					t.Errorf("%s: %s and %s are not the same command", noun.CommandPath(), verb, set[0])
				}
			}
		}
		for word, cmd := range byWord {
			shared := slices.ContainsFunc(verbs, func(set []string) bool { return slices.Contains(set, word) })
			if word != cmd.Name() && !shared {
				t.Errorf("%s has its own alias %q; add it to verbs", cmd.CommandPath(), word)
			}
		}
	})
}

// received returns the arguments and flags that the command's own RunE receives for line.
func received(line string) (got string, err error) {
	root := &cobra.Command{Use: "nsqctl", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(commands(newProgram(&console{}))...)
	walk(root, func(cmd *cobra.Command) {
		own := channelFlag(cmd)
		cmd.PreRunE = nil
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			got = strings.Join(args, " ")
			if own != nil && own.Changed {
				got += fmt.Sprintf(" --%s=%s", own.Name, own.Value)
			}
			return nil
		}
	})
	applyVocabulary(root)
	root.SetArgs(strings.Split(line, " "))
	err = root.Execute()
	return got, err
}

func TestEveryCommandAcceptsTheSameChannelSpellings(t *testing.T) {
	checked := 0
	walk(newTestRoot(), func(cmd *cobra.Command) {
		flag := channelFlag(cmd)
		if (flag == nil && !strings.Contains(cmd.Use, "CHANNEL")) || strings.Contains(cmd.Use, "SUBJECT") { // see TestSubjectSpellings
			return
		}
		if flag == nil {
			t.Errorf("%s has no --channel; start its usage line with TOPIC CHANNEL", cmd.CommandPath())
			return
		}
		checked++
		path, id := strings.TrimPrefix(cmd.CommandPath(), "nsqctl "), ""
		if strings.Contains(cmd.Use, "ID") {
			id = " 18f3a2b4c5d6e000"
		}
		want := []string{"orders billing" + id, "orders --" + flag.Name + "=billing"}
		spellings := []string{"orders billing", "orders/billing", "orders --" + flag.Name + "=billing"}
		if cmd.Name() != "redrive" { // its --channel is the destination
			spellings = append(spellings, "orders --channel=billing")
		}
		for _, spelling := range spellings {
			if got, err := received(path + " " + spelling + id); err != nil || !slices.Contains(want, got) {
				t.Errorf("%s %s: received %q, %v; want one of %q", path, spelling, got, err, want)
			}
		}
		for _, wrong := range []string{"orders/", "/billing", "orders/billing --" + flag.Name + "=audit"} {
			if got, err := received(path + " " + wrong + id); !isUsageError(err) {
				t.Errorf("%s %s: received %q, %v; want a usage error", path, wrong, got, err)
			}
		}
	})
	if checked < 20 {
		t.Errorf("checked %d commands, want at least 20", checked)
	}
}

func isUsageError(err error) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && f.code == exitUsage
}

// A destructive command never selects more than the channels that were named.
func TestChannelSpellingsOfDestructiveCommands(t *testing.T) {
	for line, want := range map[string]string{ // "" is a usage error
		"channel delete orders billing audit":           "orders billing audit",
		"channel delete orders/billing orders/audit":    "orders billing audit",
		"channel delete orders --match=b.*":             "orders",
		"channel delete orders/billing audit":           "",
		"channel delete orders/billing payments/audit":  "",
		"channel delete orders/billing orders/":         "",
		"channel delete orders billing --channel=audit": "",
		"channel delete orders/billing --match=.*":      "",
		"channel delete orders --channel= --inactive":   "",
		"channel delete --channel=billing --inactive":   "",
		"channel empty orders --channel=b --match=.*":   "",
		"topic delete orders/billing":                   "orders/billing", // which no topic is called
		"policy rm orders ":                             "",
		"policy rm orders/billing audit":                "",
		"policy rm orders billing audit":                "",
		"redrive dead --to=orders --channel=billing":    "dead",
	} {
		if got, err := received(line); got != want || isUsageError(err) != (want == "") {
			t.Errorf("%s: received %q, %v; want %q", line, got, err, want)
		}
	}
}

func TestEveryDurationFlagAcceptsDays(t *testing.T) {
	t.Parallel()
	l := lookupdtest.Start(t)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	walk(newTestRoot(), func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			switch kind, _ := pflag.UnquoteUsage(f); {
			case f.Value.Type() == "duration":
				if err := f.Value.Set(" 1d12h"); err != nil || f.Value.String() != "36h0m0s" {
					t.Errorf("%s --%s=1d12h is %s, %v; want 36h", cmd.CommandPath(), f.Name, f.Value, err)
				}
				if f.Value.Set("7") == nil || f.Value.Set("d") == nil || f.Value.Set("-7d") == nil {
					t.Errorf("%s --%s accepts a malformed duration", cmd.CommandPath(), f.Name)
				}
			case kind == "duration" || kind == "time": // the command parses the text
				example, _, _ := strings.Cut(cmd.Example, "\n")
				args := append(strings.Fields(example)[1:], "--"+f.Name+"=7d", "--lookupd-http-address="+l.HTTP)
				if code, output := runOffline(interrupted, t, args...); code == exitUsage {
					t.Errorf("%q: %s", args, output)
				}
			}
		})
	})
}

func TestFormerNamesAreUsageErrors(t *testing.T) {
	for _, line := range []string{
		"known", "silence orders --why=x", "silence orders --withdraw", "node ls", "nsqd copies", "nsqd takeover queue1:4151",
		"message hurry orders billing", "peek orders --waiting", "message ls orders billing --state=waiting",
	} {
		if code, output := runOffline(t.Context(), t, strings.Fields(line)...); code != exitUsage {
			t.Errorf("%s exits with %d, want %d:\n%s", line, code, exitUsage, output)
		}
	}
}

func TestSubjectSpellings(t *testing.T) {
	const channel = "channel orders/billing"
	for line, want := range map[string]string{ // "" is a usage error
		"channel orders/billing":           channel,
		"channel orders billing":           channel,
		"channel orders / billing":         channel,
		"channel orders --channel=billing": channel,
		"topic orders --channel=billing":   channel,
		"orders/billing":                   channel,
		"orders billing":                   channel,
		"orders --channel=billing":         channel,
		"topic --channel=billing":          "channel topic/billing",
		"channel topic orders":             "channel topic/orders",
		"topic orders":                     "topic orders",
		"nsqd queue1:4151":                 "nsqd queue1:4151",
		"nsqlookupd n1":                    "nsqlookupd n1",
		"cluster":                          "cluster",
		"--channel=billing":                "",
		"orders --channel=":                "",
		"orders/billing --channel=audit":   "",
		"orders billing --channel=audit":   "",
		"topic orders billing":             "",
	} {
		for _, path := range [][]string{{"silence"}, {"silence", "delete"}} {
			cmd, _, _ := newTestRoot().Find(path)
			if err := cmd.ParseFlags(strings.Fields(line)); err != nil {
				t.Fatal(err)
			}
			if got, err := subjectArgument(cmd, cmd.Flags().Args()); got != want || isUsageError(err) != (want == "") {
				t.Errorf("%s %s: %q, %v; want %q", path, line, got, err, want)
			}
		}
	}
}
