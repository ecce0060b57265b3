package raftguard_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The list in doc.go is only useful while the tests that it names exist.
func TestPackageCommentNamesExistingTests(t *testing.T) {
	sources := map[string][]byte{
		"":         testSources(t, "."),
		"fsm.":     testSources(t, "../../../fsm"),
		"replica.": testSources(t, "../replica"),
		"wal.":     testSources(t, "../wal"),
	}
	doc, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	references := regexp.MustCompile(`\b(\w+\.)?(Test[A-Z]\w*)`).FindAllStringSubmatch(string(doc), -1)
	if len(references) == 0 {
		t.Fatal("doc.go names no test")
	}
	for _, reference := range references {
		qualifier, name := reference[1], reference[2]
		if !bytes.Contains(sources[qualifier], []byte("\nfunc "+name+"(")) {
			t.Errorf("doc.go names %s%s, which does not exist", qualifier, name)
		}
	}
}

// testSources returns the concatenated test files of the package in dir.
func testSources(t *testing.T, dir string) []byte {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, source...)
	}
	return all
}
