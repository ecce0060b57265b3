package render

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"
)

type fruit struct {
	Name   string   `json:"name"`
	Weight int64    `json:"weight_g"`
	Ripe   bool     `json:"ripe"`
	Share  float64  `json:"share"`
	Tags   []string `json:"tags"`
	Parts  []fruit  `json:"parts"`
	Hidden string   `json:"-"`
}

var fruits = []fruit{
	{Name: "apple", Weight: 182, Ripe: true, Share: 0.25, Tags: []string{"red", "round"}, Parts: []fruit{{Name: "core"}}},
	{Name: "a,\"b\"\n\x1b[31m#: yes", Weight: 1234567, Tags: []string{}},
}

var fruitColumns = []Column[fruit]{
	{Name: "FRUIT", Cell: func(f fruit) Cell { return Cell{Text: f.Name} }},
	{Name: "GRAMS", Right: true, Cell: func(f fruit) Cell { return Cell{Text: Count(f.Weight)} }},
	{Name: "SHARE", Wide: true, Cell: func(fruit) Cell { return Cell{Text: "x"} }},
	{Name: "RIPE", Cell: func(f fruit) Cell {
		if f.Ripe {
			return Cell{Text: "yes", Tone: Good}
		}
		return Cell{}
	}},
}

func table(wide, coloured bool) string {
	var b bytes.Buffer
	Table(&Writer{Out: &b, Wide: wide, Coloured: coloured}, fruitColumns, fruits)
	return b.String()
}

func TestTable(t *testing.T) {
	want := strings.Join([]string{
		`FRUIT                      GRAMS  RIPE`,
		`apple                        182  yes`,
		`a,"b"\n\x1b[31m#: yes  1,234,567`,
		``}, "\n")
	if got := table(false, false); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	want = strings.Join([]string{
		`FRUIT                      GRAMS  SHARE  RIPE`,
		`apple                        182  x      yes`,
		`a,"b"\n\x1b[31m#: yes  1,234,567  x`,
		``}, "\n")
	if got := table(true, false); got != want {
		t.Errorf("wide: got\n%s\nwant\n%s", got, want)
	}
}

// Colours do not affect column widths, and escape sequences in the data are not passed on.
func TestColoursDoNotChangeTheLayout(t *testing.T) {
	got := table(false, true)
	if !strings.Contains(got, "\x1b[32myes\x1b[m") {
		t.Errorf("no green yes in %q", got)
	}
	escapes := regexp.MustCompile("\x1b\\[[0-9;]*m")
	bare := regexp.MustCompile(` +\n`).ReplaceAllString(escapes.ReplaceAllString(got, ""), "\n")
	if want := table(false, false); bare != want {
		t.Errorf("without escapes\n%s\nwant\n%s", bare, want)
	}
}

func TestCSVAndYAMLOutput(t *testing.T) {
	tests := []struct{ output, want string }{
		{"csv", "name,weight_g,ripe,share,tags\n" +
			"apple,182,true,0.25,red round\n" +
			"\"a,\"\"b\"\"\n\x1b[31m#: yes\",1234567,false,0,\n"},
		{"yaml", "- name: apple\n  weight_g: 182\n  ripe: true\n  share: 0.25\n  tags:\n    - red\n    - round\n  parts:\n" +
			"    - name: core\n      weight_g: 0\n      ripe: false\n      share: 0\n      tags: null\n      parts: null\n" +
			"- name: \"a,\\\"b\\\"\\n\\e[31m#: yes\"\n  weight_g: 1234567\n  ripe: false\n  share: 0\n  tags: []\n  parts: null\n"},
	}
	for _, tt := range tests {
		var b bytes.Buffer
		if err := (&Page{Value: fruits}).Write(&b, tt.output, false); err != nil {
			t.Fatal(err)
		}
		if got := b.String(); got != tt.want {
			t.Errorf("%s: got\n%s\nwant\n%s", tt.output, got, tt.want)
		}
	}
}

// Names that YAML would parse as another type are quoted.
func TestYAMLStrings(t *testing.T) {
	var b bytes.Buffer
	if err := writeYAML(&b, []string{"yes", "null", "1.5", "0x10", "2020-01-01", "a: b", "- c", ""}); err != nil {
		t.Fatal(err)
	}
	want := "- \"yes\"\n- \"null\"\n- \"1.5\"\n- \"0x10\"\n- \"2020-01-01\"\n- 'a: b'\n- '- c'\n- \"\"\n"
	if got := b.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestCSVRequiresAList(t *testing.T) {
	var b bytes.Buffer
	if err := (&Page{Value: fruits[0]}).Write(&b, "csv", false); !errors.Is(err, ErrNoCSV) {
		t.Errorf("error %v, output %q; want ErrNoCSV", err, b.String())
	}
}

func TestEscape(t *testing.T) {
	tests := []struct{ s, want string }{
		{"orders", "orders"},
		{"größe 数", "größe 数"},
		{"\x1b]0;title\a", `\x1b]0;title\a`},
		{"a\tb\nc\r", `a\tb\nc\r`},
		{"\u202eevil", `\u202eevil`},
		{"\xff", "\ufffd"},
	}
	for _, tt := range tests {
		if got := Escape(tt.s); got != tt.want {
			t.Errorf("Escape(%q) = %q, want %q", tt.s, got, tt.want)
		}
	}
}

func TestFormats(t *testing.T) {
	for _, tt := range []struct {
		d    time.Duration
		want string
	}{
		{-time.Second, "0ms"}, {0, "0ms"}, {34 * time.Millisecond, "34ms"}, {41 * time.Second, "41s"}, {time.Minute, "1m"},
		{14*time.Minute + 3*time.Second, "14m3s"}, {2*time.Hour + 14*time.Minute + 59*time.Second, "2h14m"},
		{3*24*time.Hour + 2*time.Hour, "3d2h"}, {3*24*time.Hour + 5*time.Minute, "3d"},
	} {
		if got := Duration(tt.d); got != tt.want {
			t.Errorf("Duration(%v) = %s, want %s", tt.d, got, tt.want)
		}
	}
	for _, tt := range []struct{ got, want string }{
		{Millis(0), "-"}, {Millis(0.42), "0.4ms"}, {Millis(34.4), "34ms"}, {Millis(60333), "1m"},
		{Size(0), "-"}, {Size(-1), "-"}, {Size(1 << 20), "1.0MiB"}, {Size(512), "512B"},
		{Plural(1, "topic"), "1 topic"}, {Plural(0, "topic"), "0 topics"}, {Plural(1234, "topic"), "1,234 topics"},
		{Seconds(0), "-"}, {Seconds(90), "1m30s"}, {Count(-1234), "-1,234"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %s, want %s", tt.got, tt.want)
		}
	}
}
