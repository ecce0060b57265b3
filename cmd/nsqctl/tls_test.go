package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

func TestOperatorCertificateCanBeIssuedWhileItIsMissing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	env := func(name string) (string, bool) {
		file, ok := map[string]string{"NSQ_TLS_CERT": "operator.pem", "NSQ_TLS_KEY": "operator.key"}[name]
		if !ok {
			return "", false
		}
		return filepath.Join(dir, file), true
	}
	for _, command := range []string{"tls init", "tls issue operator"} {
		var out bytes.Buffer
		if code := run(t.Context(), append(strings.Fields(command), "--dir="+dir), strings.NewReader(""), &out, &out, env); code != exitOK {
			t.Errorf("%s: exit code %d:\n%s", command, code, &out)
		}
	}
}
