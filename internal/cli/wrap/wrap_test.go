package wrap

import "testing"

func TestLineBreaksOnlyAtSpaces(t *testing.T) {
	for _, tt := range []struct {
		text  string
		width int
		want  string
	}{
		{"one two three", 0, "> one two three"},
		{"one two three", 9, "> one two\n  three"},
		{"one two three", 8, "> one\n  two\n  three"},
		{"“a”  b", 8, "> “a”  b"},
		{"--takeover-after=8s now", 1, "> --takeover-after=8s\n  now"},
		{"", 8, "> "},
	} {
		if got := Line("> ", tt.text, tt.width); got != tt.want {
			t.Errorf("%q in %d columns is %q, want %q", tt.text, tt.width, got, tt.want)
		}
	}
}

func TestLineUsesTheWholeWidthAfterALongPrefix(t *testing.T) {
	for text, want := range map[string]string{
		"one two three": "a long one: one\n  two three",
		"three two one": "a long one: \n  three two one",
	} {
		if got := Line("a long one: ", text, 16); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}
