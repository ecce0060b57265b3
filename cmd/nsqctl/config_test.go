package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestExampleConfigsAreValidWhenUncommented(t *testing.T) {
	for _, a := range apps {
		var file, stderr bytes.Buffer
		if code := run(t.Context(), []string{"config", "example", a.name}, strings.NewReader(""), &file, &stderr, noEnvironment); code != exitOK {
			t.Fatalf("%s: code %d, want 0: %s", a.name, code, &stderr)
		}
		option := regexp.MustCompile(`(?m)^#([a-z0-9_]+ = (?:"[^"]|[^"]))`)
		text := option.ReplaceAll(file.Bytes(), []byte("$1"))
		if a.name == "nsqadmin" { // it requires a daemon address
			text = append(text, "nsqlookupd_http_addresses = \"127.0.0.1:4161\"\n"...)
		}
		path := filepath.Join(t.TempDir(), a.name+".cfg")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if code := run(t.Context(), []string{"config", "check", path}, strings.NewReader(""), io.Discard, &stderr, noEnvironment); code != exitOK || len(option.FindAll(file.Bytes(), -1)) < 10 {
			t.Errorf("%s: code %d, want 0 and at least 10 options: %s\n%s", a.name, code, &stderr, text)
		}
	}
}
