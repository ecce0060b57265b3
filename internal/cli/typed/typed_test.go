package typed

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestTrim(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "a": "a", " a b\t\r\n": "a b", "\ufeffa": "a", " \ufeff a\u00a0": "a", `"a"`: `"a"`,
	} {
		if got := Trim(text); got != want {
			t.Errorf("Trim(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestUnquote(t *testing.T) {
	for text, want := range map[string]string{
		"": "", `"`: `"`, `""`: "", `"a"`: "a", `'a b '`: "a b ", `"a'`: `"a'`, `a"`: `a"`, `"a" "b"`: `a" "b`,
	} {
		if got := Unquote(text); got != want {
			t.Errorf("Unquote(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestList(t *testing.T) {
	for text, want := range map[string][]string{
		"": {}, " , ": {}, "a": {"a"}, "a,b": {"a", "b"}, " a , b ,\r\n": {"a", "b"}, "\ufeffa b,c": {"a b", "c"},
	} {
		if got := List(text); !slices.Equal(got, want) {
			t.Errorf("List(%q) = %q, want %q", text, got, want)
		}
	}
}

func write(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
