package logline

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The daemons' log messages and keys use the terms of docs/concepts/glossary.md.
func TestLogLinesUseTheGlossary(t *testing.T) {
	// A word next to a hyphen or after a slash is part of a flag or route, which keeps its spelling.
	former := regexp.MustCompile(`(?i)[^\w/-](owner|keeper|holder|takeover|journal|majority|hurry|hurried)s?[^\w-]|^"(node|notice|known|why|ours)"$`)
	calls := 0
	check := func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if !isLogCall(node) {
				continue
			}
			calls++
			for part := range ast.Preorder(node) {
				if text, ok := part.(*ast.BasicLit); ok && former.MatchString(text.Value) {
					t.Errorf("%s: log text %s uses a word that docs/concepts/glossary.md replaces", files.Position(text.Pos()), text.Value)
				}
			}
		}
		return nil
	}
	for _, dir := range []string{"nsqd", "lookupd", "nsqadmin", "internal/server"} {
		if err := filepath.WalkDir(filepath.Join("../../..", dir), check); err != nil {
			t.Fatal(err)
		}
	}
	if calls < 200 {
		t.Errorf("found %d log calls, want at least 200", calls)
	}
}

func isLogCall(node ast.Node) bool {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Debug", "Info", "Warn", "Error", "Log"}, method.Sel.Name)
}
