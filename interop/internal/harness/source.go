package harness

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// Source returns the concatenated Go source of the packages that the daemons link from the
// directory tree dir, such as "lookupd" or "internal". The result does not depend on how the tree
// is divided into packages, and omits tests and test support. It fails the test if there is none.
func Source(t testing.TB, dir string) string {
	t.Helper()
	files, err := daemonFiles()
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, file := range files {
		if !strings.HasPrefix(file, dir+"/") {
			continue
		}
		text, err := os.ReadFile("../" + file)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(text)
	}
	if source.Len() == 0 {
		t.Fatalf("the daemons link no package from %s", dir)
	}
	return source.String()
}

// daemonFiles returns the Go files of the nsqraft module that the daemons are built from. The
// paths are relative to the module's root.
var daemonFiles = sync.OnceValues(func() ([]string, error) {
	cmd := exec.Command("go", "list", "-C", "..", "-deps", "-f", `{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}`)
	for _, app := range Daemons {
		cmd.Args = append(cmd.Args, "./cmd/"+app)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the source files of the daemons: %w\n%s", err, &stderr)
	}
	var files []string
	for name := range strings.FieldsSeq(string(out)) {
		if file, ok := strings.CutPrefix(name, "nsqraft/"); ok {
			files = append(files, file)
		}
	}
	return files, nil
})
