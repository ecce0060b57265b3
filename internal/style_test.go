package internal_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// hiddenStatements returns the statements in if and switch headers that are neither declarations nor assignments
// of an error. Such a statement always runs but looks conditional, and is easily removed with its condition.
func hiddenStatements(file *ast.File) (found []ast.Stmt) {
	for node := range ast.Preorder(file) {
		var header ast.Stmt
		switch node := node.(type) {
		case *ast.IfStmt:
			header = node.Init
		case *ast.SwitchStmt:
			header = node.Init
		case *ast.TypeSwitchStmt:
			header = node.Init
		}
		if header != nil && !belongsInHeader(header) {
			found = append(found, header)
		}
	}
	return found
}

func belongsInHeader(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok == token.DEFINE {
		return true
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	return ok && len(assignment.Rhs) == 1 && (last.Name == "err" || strings.HasSuffix(last.Name, "Err"))
}

// eachGoFile calls visit for each handwritten Go file of the repository. The name is relative to the
// repository's root.
func eachGoFile(t *testing.T, visit func(name string, file *ast.File, positions *token.FileSet)) {
	t.Helper()
	files, positions := 0, token.NewFileSet()
	err := filepath.WalkDir("..", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != ".." && (name == artefacts || strings.HasPrefix(d.Name(), ".")) {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		file, err := parser.ParseFile(positions, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil || ast.IsGenerated(file) {
			return err
		}
		files++
		visit(strings.TrimPrefix(filepath.ToSlash(name), "../"), file, positions)
		return nil
	})
	if err != nil || files == 0 {
		t.Errorf("checked %d files: %v", files, err)
	}
}

func TestHeadersHideNoStatements(t *testing.T) {
	eachGoFile(t, func(_ string, file *ast.File, positions *token.FileSet) {
		for _, s := range hiddenStatements(file) {
			t.Errorf("%s: put this statement on its own line, before the if or switch", positions.Position(s.Pos()))
		}
	})
}

func TestHiddenStatementIsFound(t *testing.T) {
	for source, want := range map[string]int{
		"if mu.Lock(); done {}":           1,
		"if n++; n > 1 {}":                1,
		"if a {} else if n = 1; b {}":     1,
		"switch s = append(s, a); {}":     1,
		"if n, err = 1, f(); err == e {}": 1,
		"if n := f(); n > 1 {}":           0,
		"if n, err = f(); err != nil {}":  0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() {"+source+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(hiddenStatements(file)); got != want {
			t.Errorf("%s: found %d hidden statements, want %d", source, got, want)
		}
	}
}
