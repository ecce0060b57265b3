package escape

import "testing"

func TestUnprintable(t *testing.T) {
	for s, want := range map[string]string{
		"":                "",
		"orders":          "orders",
		`größe 数 "a\b"`:   `größe 数 "a\b"`,
		"\x1b]0;title\a":  `\x1b]0;title\a`,
		"a\tb\nc\rd":      `a\tb\nc\rd`,
		"\u202eevil":      `\u202eevil`,
		"\xff\x9b \ufffd": `\xff\x9b` + " \ufffd",
	} {
		if got := Unprintable(s); got != want {
			t.Errorf("Unprintable(%q) = %q, want %q", s, got, want)
		}
	}
}

func TestShellQuoting(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{Shell("a"), "'a'"},
		{Shell("it's; rm -rf $(x)"), `'it'\''s; rm -rf $(x)'`},
		{ShellWord("a/b-1.pem"), "a/b-1.pem"},
		{ShellWord(""), "''"},
		{ShellWord("http://h/a?b=c"), "'http://h/a?b=c'"},
		{ShellWord("Bob's files"), `'Bob'\''s files'`},
	} {
		if tt.got != tt.want {
			t.Errorf("got %s, want %s", tt.got, tt.want)
		}
	}
}
