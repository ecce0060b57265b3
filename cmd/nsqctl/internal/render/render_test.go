package render

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/admin/format"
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
	{Name: "GRAMS", Right: true, Cell: func(f fruit) Cell { return Cell{Text: format.Integer(f.Weight)} }},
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
			"\"a,\"\"b\"\"\\n\\x1b[31m#: yes\",1234567,false,0,\n"},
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

func TestCSVHasNoFormulas(t *testing.T) {
	var b bytes.Buffer
	pg := &Page{Value: []fruit{{Name: "=1+1", Weight: -3, Share: -0.5, Tags: []string{"@a", "b"}}}}
	if err := pg.Write(&b, "csv", false); err != nil {
		t.Fatal(err)
	}
	if want := "\n'=1+1,-3,false,-0.5,'@a b\n"; !strings.HasSuffix(b.String(), want) {
		t.Errorf("got %q, want the row %q", &b, want)
	}
}

func TestCSVAppendsNewColumns(t *testing.T) {
	type Embedded struct {
		Newest int `json:"d" csv:"10"`
		New    int `json:"c" csv:"7"`
		First  int `json:"a"`
	}
	type row struct {
		Embedded
		Second int `json:"b"`
	}
	var out strings.Builder
	if err := (&Page{Value: []row{{Embedded{4, 3, 1}, 2}}}).Write(&out, "csv", false); err != nil || out.String() != "a,b,c,d\n1,2,3,4\n" {
		t.Errorf("got %q, %v", &out, err)
	}
}

func TestNarrowTerminalOmitsMinorColumnsFromTheRight(t *testing.T) {
	var columns []Column[fruit]
	for _, name := range []string{"aa", "BB", "cc", "DD"} {
		columns = append(columns, Column[fruit]{Name: name, Minor: name >= "a", Cell: func(fruit) Cell { return Cell{Text: name} }})
	}
	for _, tt := range []struct {
		width int
		wide  bool
		want  string
	}{
		{0, false, "aa  BB  cc  DD"}, {14, false, "aa  BB  cc  DD"}, {13, false, "aa  BB  DD"}, {10, false, "aa  BB  DD"},
		{9, false, "BB  DD"}, {1, false, "BB  DD"}, {1, true, "aa  BB  cc  DD"},
	} {
		var b bytes.Buffer
		Table(&Writer{Out: &b, Width: tt.width, Wide: tt.wide}, columns, fruits[:1])
		if want := strings.Repeat(tt.want+"\n", 2); b.String() != want {
			t.Errorf("width %d, wide %v: got %q, want %q", tt.width, tt.wide, b.String(), want)
		}
	}
}
