package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/server/config"
	"nsqraft/internal/server/envfile"
)

func deployed(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile("../../deploy/" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// checkText runs nsqctl config check on a file with the given name and text.
func checkText(t *testing.T, name, text string, flags ...string) (code int, output string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	code = run(t.Context(), append([]string{"config", "check", path}, flags...), strings.NewReader(""), &out, &out, noEnvironment)
	return code, out.String()
}

// startWith returns the options with which the daemon's unit starts, given its environment file.
func startWith(t *testing.T, a app, text string) (config.Values, error) {
	t.Helper()
	file, err := envfile.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range file.Variables {
		t.Setenv(v.Name, v.Value)
	}
	args, _ := file.Lookup(strings.ToUpper(a.name) + "_ARGS")
	opts := a.options()
	_, err = config.Load(a.name, opts, slices.Concat(unitArgs[a.name], envfile.Arguments(args)), file.Lookup, io.Discard)
	return config.ValuesOf(opts), err
}

// lineEdits are ordinary edits of one line.
var lineEdits = []struct {
	name, pattern, replacement string
	drops                      bool   // the line's own setting
	problem                    string // that nsqctl reports; "" if the edit is harmless
}{
	{"comment out", "^", "# ", true, ""},
	{"trailing space", "$", " ", false, ""},
	{"CRLF", "$", "\r", false, ""},
	{"quotes", "=(.*)", ` = "$1"`, false, ""},
	{"export", "^", "export ", true, `"export"`},
	{"inline comment", "$", " # why", false, "comment"},
	{"misspelled option", "^(.*?).=", "$1=", false, "did you mean"},
	{"misspelled daemon", "^NSQ", "NQS", false, "did you mean"},
	{"unclosed double quote", "=(.*)", `="$1`, false, "quote"},
	{"unclosed single quote", "=(.*)", `='$1`, false, "quote"},
}

func TestNoEditOfAShippedFileChangesAnotherSetting(t *testing.T) {
	for _, a := range apps {
		for _, profile := range []string{"systemd", "production"} {
			t.Run(profile+"/"+a.name, func(t *testing.T) {
				text := regexp.MustCompile(`\b(lookup|queue|n)N\b`).ReplaceAllString(deployed(t, profile+"/"+a.name+".default"), "${1}1")
				if code, out := checkText(t, a.name, text); code != exitOK {
					t.Fatal(out)
				}
				lines := strings.Split(text, "\n")
				for i, line := range lines {
					if line != "" && line[0] != '#' {
						editLine(t, a, lines, i)
					}
				}
			})
		}
	}
}

// editLine applies each of lineEdits to line i. The daemon must keep its settings or refuse to start.
func editLine(t *testing.T, a app, lines []string, i int) {
	before, err := startWith(t, a, strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	ownKey := ""
	for _, s := range a.settings() {
		if strings.HasPrefix(lines[i], s.Env+"=") {
			ownKey = s.Key
		}
	}

	for _, edit := range lineEdits {
		edited := slices.Clone(lines)
		edited[i] = regexp.MustCompile(edit.pattern).ReplaceAllString(lines[i], edit.replacement)
		text, mayChange := strings.Join(edited, "\n"), ""
		if edit.drops {
			mayChange = ownKey
		}

		after, err := startWith(t, a, text)
		if changed := after.Changed(before, mayChange); err == nil && len(changed) > 0 {
			t.Errorf("%s: %q silently changes %v", edit.name, edited[i], changed)
		}
		if edit.problem == "" {
			if err != nil {
				t.Errorf("%s: %q prevents the start: %v", edit.name, edited[i], err)
			}
			continue
		}
		want := regexp.MustCompile(fmt.Sprintf("line %d: .*%s", i+1, edit.problem))
		if code, out := checkText(t, a.name, text); code != exitFailed || !want.MatchString(out) {
			t.Errorf("%s: %q: code %d, want %s in:\n%s", edit.name, edited[i], code, want, out)
		}
	}
}

func TestCheckReadsEnvironmentFiles(t *testing.T) {
	const continued = "NSQD_ARGS=\"--broadcast-address=q \\\n  --lookupd-tcp-address=l:4160 \\\n  --sync-every=1\"\n"
	toml := filepath.Join(t.TempDir(), "nsqd.cfg")
	if err := os.WriteFile(toml, []byte("sync_evry = 1"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		text string
		code int
		want string
	}{
		{continued, exitOK, `"NSQD_SYNC_EVERY",\s*"value": ?"1",\s*"source": ?"flag"`},
		{strings.Replace(continued, "  --look", "# --look", 1), exitFailed, "line 2: .*comment.*ignored: .*--sync-every;"},
		{strings.Replace(continued, "4160 \\", "4160 \\ ", 1), exitFailed, "line 2: .*space.*ignored: --sync-every;"},
		{strings.ReplaceAll(continued, "\n", "\r\n"), exitFailed, "line 1: .*CRLF.*ignored: --lookupd-tcp-address, --sync-every;"},
		{"NSQD_ARGS=--sync-evry=1", exitFailed, "NSQD_ARGS: .*sync-evry"},
		{"NSQD_SYNC_EVERY=5\nNSQD_SYNC_EVERY=1\nGOMEMLIMIT=1GiB", exitOK, `"problems": ?\[\]`},
		{"NSQD_LOOKUPD_TCP_ADDRESS=a:1\nNSQD_LOOKUPD_TCP_ADDRESS=b:1", exitFailed, "line 1: line 2 replaces"},
		{"NSQD_DATA_PATH=/srv/queue", exitFailed, "line 1: .*NSQD_ARGS"},
		{"NSQD_SYNC_EVERY=one", exitFailed, "not an integer"},
		{"NSQD_NODE_ID=5000", exitFailed, `"problems": ?\[\s*"[^"]*node-id`},
		{"NSQD_CONFIG=" + toml, exitFailed, "unknown key .*sync_evry"},
		{"NSQD_CONFIG=" + toml + ".missing", exitFailed, "failed to load config file"},
		{"NSQD_FAILURE_DOMAIN=\"a\nNSQD_LOOKUPD_TOKEN=hunter2\n", exitFailed, "line 1: the quote is not closed"},
		{"NSQD_ARGS=\"--sync-every=1\nNSQD_LOOKUPD_TOKEN=hunter2\n", exitFailed, "line 1: the quote is not closed"},
		{"\ufeffNSQD_SYNC_EVERY=1", exitFailed, "line 1: .*byte-order mark"},
		{"\xff\xfe" + strings.Join(strings.Split("NSQD_COPIES=2", ""), "\x00") + "\x00", exitFailed, "save the file as UTF-8"},
	} {
		code, out := checkText(t, "settings", tt.text, "-o", "json")
		if code != tt.code || !regexp.MustCompile("(?s)"+tt.want).MatchString(out) || strings.Contains(out, "hunter2") {
			t.Errorf("%q: code %d, want %d and %s in:\n%.1000s", tt.text, code, tt.code, tt.want, out)
		}
	}
}

func TestUnitArgsMatchTheUnits(t *testing.T) {
	for _, a := range apps {
		unit := strings.ReplaceAll(deployed(t, "systemd/"+a.name+".service"), "${STATE_DIRECTORY}", "/var/lib/"+a.name)
		want := slices.Concat([]string{"/" + a.name}, unitArgs[a.name], []string{"$" + strings.ToUpper(a.name) + "_ARGS\n"})
		if !strings.Contains(unit, strings.Join(want, " ")) {
			t.Errorf("%s.service does not run %q", a.name, want)
		}
	}
}
