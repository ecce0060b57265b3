package queue

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// counterOwners are the types whose fields only their own methods may change.
var counterOwners = []string{
	"admissions", "budgetShare", "deferredSet", "flights", "held", "memoryBudget", "outgoingMoves", "parkedSet",
	"readiness", "recovered", "ring", "unreadRewrites",
}

// atomicWrites are the methods that change a value of package sync/atomic.
var atomicWrites = []string{"Add", "Store", "Swap", "CompareAndSwap"}

// writtenBy returns the expressions that a statement or call changes.
func writtenBy(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.CallExpr:
		if method, ok := n.Fun.(*ast.SelectorExpr); ok && slices.Contains(atomicWrites, method.Sel.Name) {
			return []ast.Expr{method.X}
		}
	}
	return nil
}

// ownerOf returns the innermost of the owners that contains the variable e, or "" if there is none.
func ownerOf(e ast.Expr, info *types.Info, owners map[types.Object]string) string {
	switch e := e.(type) {
	case *ast.IndexExpr:
		return ownerOf(e.X, info, owners)
	case *ast.SelectorExpr:
		if owner := owners[info.Uses[e.Sel]]; owner != "" {
			return owner
		}
		if _, pointer := info.TypeOf(e.X).(*types.Pointer); !pointer {
			return ownerOf(e.X, info, owners)
		}
	}
	return ""
}

// foreignWrites describes each change of a field of the named types outside the methods of that type.
func foreignWrites(files []*ast.File, typeNames []string) (found []string) {
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object), Types: make(map[ast.Expr]types.TypeAndValue)}
	// The fields of the package's own types resolve without its imports, which are slow to load.
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("queue", sourcePositions, files, info)
	owners := make(map[types.Object]string)
	for _, name := range typeNames {
		for field := range pkg.Scope().Lookup(name).Type().Underlying().(*types.Struct).Fields() {
			owners[field] = name
		}
	}
	for _, file := range files {
		for _, decl := range file.Decls {
			receiver := ""
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
				receiver = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")
			}
			for n := range ast.Preorder(decl) {
				for _, e := range writtenBy(n) {
					if owner := ownerOf(e, info, owners); owner != "" && owner != receiver {
						found = append(found, fmt.Sprintf("%s: %s belongs to %s", sourcePositions.Position(e.Pos()), types.ExprString(e), owner))
					}
				}
			}
		}
	}
	return found
}

var sourcePositions = token.NewFileSet()

// parseSources returns the package's files without the tests.
func parseSources(t *testing.T) (files []*ast.File) {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(sourcePositions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

func TestOnlyOwnersChangeCounters(t *testing.T) {
	for _, write := range foreignWrites(parseSources(t), counterOwners) {
		t.Errorf("%s; change it in a method of that type", write)
	}
}

func TestForeignWriteOfACounterIsFound(t *testing.T) {
	const declarations = `package p; import "sync/atomic"
		type owner struct { n int; size struct{ bytes int }; list [2]int; total atomic.Int64 }
		type queue struct { o owner; n int }
	`
	for source, want := range map[string]int{
		"func f(q *queue) { q.o.n++ }":                       1,
		"func f(q *queue) { o := &q.o; q.n, o.n = 1, 1 }":    1,
		"func (q *queue) f() { q.o.size.bytes += 1 }":        1,
		"func (q *queue) f() { q.o.list[0] = 1 }":            1,
		"func (q *queue) f() { q.o.total.Add(1) }":           1,
		"func (q *queue) f() { q.n = q.o.n; q.o = owner{} }": 0,
		"func (o *owner) f() { o.n++; o.total.Add(1) }":      0,
	} {
		file, err := parser.ParseFile(sourcePositions, "", declarations+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := foreignWrites([]*ast.File{file}, []string{"owner"}); len(got) != want {
			t.Errorf("%s: found %q, want %d writes", source, got, want)
		}
	}
}
