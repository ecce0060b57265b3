package envfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// files and values are also given to a real systemd; see systemd_test.go.
var files = []struct {
	text     string
	want     string // the assignments, separated by |
	mistakes string // a pattern
}{
	{"A=1\n\n# B=2\n  ; C=3\nA=", "A=1|A=", ""},
	{" A = 1 2 \t\r\nB='3' \r\n", "A=1 2|B=3", ""},
	{`A=$B#x"y"`, `A=$B#x"y"`, ""},
	{`A="\"\$\n # " '\' z\ `, `A="$\n # \z `, ""},
	{"A=\"1 \\\n 2\"\nB=3\\\n4", "A=1  2|B=34", ""},
	{"\ufeff# comment\nA=1", "A=1", ""},
	{"# caf\xe9 \\\n# more\nA=1", "A=1", ""},
	{"\ufeffA=1\nB=2", "B=2", "1 .*byte-order mark"},
	{"A=1\nexport B=2\nC=3", "A=1|C=3", `2 .*"export"`},
	{"A\n--b=1\nC=3", "C=3", "1 .*NAME=value.*2 .*NAME=value"},
	{"A=1 # one\nB=\"2\" #two", "A=1 # one|B=2#two", "1 .*comment after.*2 .*comment after"},
	{"A=\"1\nB=2\n", "A=1\nB=2\n", "1 the quote is not closed"},
	{"A=\"1 \\\n# 2 \\\n3\"", "A=1 # 2 3", "2 .*starts on line 1"},
	{"A=\"1 \\ \n2\"", "A=1 \\ \n2", "1 .*a space follows"},
	{"A=\"1 \\\r\n2\"\r\n", "A=1 \\\r\n2", "1 .*CRLF"},
	{"A=1\\\r\nB=2", "A=1|B=2", "1 .*CRLF"},
	{"# comment \\\nA=1\nB=2", "B=2", "1 .*ignores the next line"},
}

var values = map[string][]string{
	" ":                 nil,
	"a  b\nc\r\n":       {"a", "b", "c"},
	`--a="b c" 'd'e ""`: {"--a=b c", "de", ""},
	"a \\ \n b":         {"a", " ", "b"},
	`a "b c`:            {"a", "b c"},
}

func TestParseFollowsSystemd(t *testing.T) {
	for _, tt := range files {
		file, err := Parse(tt.text)
		if err != nil {
			t.Fatalf("%q: %v", tt.text, err)
		}
		if got := strings.Join(file.Environ(), "|"); got != tt.want {
			t.Errorf("%q: got %q, want %q", tt.text, got, tt.want)
		}
		got := fmt.Sprint(file.Mistakes)
		if (got == "[]") != (tt.mistakes == "") || !regexp.MustCompile(tt.mistakes).MatchString(got) {
			t.Errorf("%q: got the mistakes %s, want %q", tt.text, got, tt.mistakes)
		}
	}
}

var unreadable = []string{"A=caf\xe9", "\xff\xfeA\x00=\x001\x00"}

func TestParseRefusesOtherEncodings(t *testing.T) {
	for _, text := range unreadable {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestArgumentsFollowSystemd(t *testing.T) {
	for value, want := range values {
		if got := Arguments(value); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}
