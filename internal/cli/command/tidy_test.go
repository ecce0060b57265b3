package command

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"
)

func TestFlagValuesAreTrimmed(t *testing.T) {
	var out bytes.Buffer
	f := NewFlags("tool", &out)
	f.Verbatim = []string{"delimiter"}
	name, delimiter := f.String("name", "", ""), f.String("delimiter", "", "")
	n, wait := f.Int("n", 1, ""), f.Duration("wait", 0, "")
	if code, done := f.Parse([]string{"--name= x\r", "--delimiter= ", "-n", " 2 ", "--wait=\ufeff5s"}, io.Discard); done {
		t.Fatalf("Parse stopped with exit code %d: %s", code, &out)
	}
	if *name != "x" || *delimiter != " " || *n != 2 || *wait != 5*time.Second {
		t.Errorf("name %q, delimiter %q, n %d, wait %v; want \"x\", \" \", 2, 5s", *name, *delimiter, *n, *wait)
	}
	for arg, want := range map[string]string{"--wait=30": `"30" has no unit`, "--wait=soon": "not a duration", "--n=two": "not a valid int"} {
		out.Reset()
		if code, _ := f.Parse([]string{arg}, io.Discard); code != 2 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, output %q; want 2 and %q", arg, code, out.String(), want)
		}
	}
	out.Reset()
	f.Parse([]string{"--help"}, io.Discard)
	if strings.Contains(out.String(), "panic") || !strings.Contains(out.String(), "-wait duration") {
		t.Errorf("want \"-wait duration\" and no panic in the usage:\n%s", &out)
	}
}
