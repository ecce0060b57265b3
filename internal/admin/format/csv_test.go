package format

import "testing"

func TestCSVTextHasNoFormula(t *testing.T) {
	for text, want := range map[string]string{
		"=1+1": "'=1+1", "+1": "'+1", "-2-3": "'-2-3", "@SUM(A1)": "'@SUM(A1)", "＝1": "'＝1", "-1\n=2": `'-1\n=2`,
		" =1": " '=1", "\t=1": `\t=1`, "a;=1": "a;'=1", `a;"=1"`: `a;"'=1"`, "a\r\n@b": `a\r\n@b`,
	} {
		if got := CSVText(text); got != want {
			t.Errorf("CSVText(%q) = %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{"", "-", "-5", "-0.25", "orders", "a=b", "us-east", "me@host", "stop it; --flag helps"} {
		if got := CSVText(text); got != text {
			t.Errorf("CSVText(%q) = %q, want it unchanged", text, got)
		}
	}
}

func TestCSVTextHasNoControlCharacter(t *testing.T) {
	for text, want := range map[string]string{
		"\x1b[31mred": `\x1b[31mred`, "a\u009bb": `a\u009bb`, "\x9b": `\x9b`, "=\a": `'=\a`, "größe 数": "größe 数",
	} {
		if got := CSVText(text); got != want {
			t.Errorf("CSVText(%q) = %q, want %q", text, got, want)
		}
	}
}
