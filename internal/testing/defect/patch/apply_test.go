package patch

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

const moduleRoot = "../../../.."

func TestPatchesAreCurrent(t *testing.T) {
	if _, err := apply(os.DirFS(moduleRoot), patches, addedFiles()); err != nil {
		t.Error(err)
	}
	for _, p := range patches {
		if strings.Contains(p.old, "//") || strings.Contains(p.old, "/*") {
			t.Errorf("the patch of %#q in %s depends on a comment", p.old, p.dir)
		}
	}
}

func TestProgramsDoNotImportDefects(t *testing.T) {
	cmd := exec.Command("go", "list", "-deps", "./cmd/...")
	cmd.Dir = moduleRoot
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(name, defectPackage) {
			t.Errorf("a program imports %s; add the defect as a patch instead", name)
		}
	}
}

var sample = fstest.MapFS{
	"p/a.go":      {Data: []byte("package p\nfunc a() { one(); two(); both(); same(); same() }\n")},
	"p/b.go":      {Data: []byte("package p\nfunc b() { both() }\n")},
	"p/a_test.go": {Data: []byte("package p\nfunc c() { one(); tested() }\n")},
}

func TestApply(t *testing.T) {
	added := fstest.MapFS{"p/new.go": {Data: []byte("package p\n")}}
	files, err := apply(sample, []patch{before("p", "one()", "x()"), after("p", "two()", "y()")}, added)
	if err != nil {
		t.Fatal(err)
	}
	const want = "package p; import \"nsqraft/internal/testing/defect\"\nfunc a() { x()\none(); two()\ny(); both(); same(); same() }\n\nvar _ defect.Defect\n"
	if len(files) != 2 || files["p/a.go"] != want || files["p/new.go"] != "package p\n" {
		t.Errorf("got %q, want p/new.go and p/a.go with %q", files, want)
	}
}

func TestStalePatchFails(t *testing.T) {
	for name, p := range map[string]patch{
		"no match":             {"p", "missing()", ""},
		"match only in a test": {"p", "tested()", ""},
		"two in one file":      {"p", "same()", "x()"},
		"matches in two files": {"p", "both()", "x()"},
		"missing package":      {"q", "one()", "x()"},
		"syntax error":         {"p", "one()", "x("},
	} {
		if _, err := apply(sample, []patch{p}, fstest.MapFS{}); !errors.Is(err, errStale) {
			t.Errorf("%s: got %v, want %v", name, err, errStale)
		}
	}
	for _, name := range []string{"p/a.go", "q/new.go"} {
		if _, err := apply(sample, nil, fstest.MapFS{name: {}}); !errors.Is(err, errStale) {
			t.Errorf("add %s: got %v, want %v", name, err, errStale)
		}
	}
}
