package internal_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/fstest"
)

// artefacts is the directory for the output of tests and drills. A walk of the repository must skip
// it, because concurrent tests remove directories in it.
const artefacts = "../artefacts"

func TestPackagePatternsSkipArtefacts(t *testing.T) {
	files := fstest.MapFS{
		"source/p.go":          {Data: []byte("package p\n")},
		"artefacts/drill/p.go": {Data: []byte("package p\n")},
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		data, err := os.ReadFile(filepath.Join("..", name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = &fstest.MapFile{Data: data}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), "go", "list", "-C", dir, "./...").CombinedOutput()
	if want := module + "/source\n"; err != nil || string(out) != want {
		t.Errorf("go list ./... printed %q (error: %v), want %q", out, err, want)
	}
}
