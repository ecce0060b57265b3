package internal_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// unseededCalls returns the calls whose random numbers do not depend on the seed of the run: the
// functions of math/rand, and rapid's entry points.
func unseededCalls(file *ast.File) (found []*ast.CallExpr) {
	imported := make(map[string]string) // paths by local name
	for _, spec := range file.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		importPath = strings.TrimSuffix(importPath, "/v2")
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imported[name] = importPath
	}

	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		function, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg, ok := function.X.(*ast.Ident)
		if !ok {
			continue
		}
		drawsNumbers := imported[pkg.Name] == "math/rand" && function.Sel.Name != "NewZipf" // takes a generator
		checksProperty := imported[pkg.Name] == "pgregory.net/rapid" && slices.Contains([]string{"Check", "MakeCheck"}, function.Sel.Name)
		if drawsNumbers || checksProperty {
			found = append(found, call)
		}
	}
	return found
}

func TestTestsDrawOnlySeededNumbers(t *testing.T) {
	eachGoFile(t, func(name string, file *ast.File, positions *token.FileSet) {
		inMakeTest := strings.HasSuffix(name, "_test.go") && !within(name, "interop") && !within(name, "deploy/kubernetes")
		if !inMakeTest {
			return
		}
		for _, call := range unseededCalls(file) {
			t.Errorf("%s: use the package internal/testing/seeded, so that NSQRAFT_SEED selects these numbers", positions.Position(call.Pos()))
		}
	})
}

func TestUnseededCallIsFound(t *testing.T) {
	for _, tt := range []struct {
		imports, call string
		want          int
	}{
		{`"math/rand/v2"`, "rand.IntN(3)", 1},
		{`"math/rand/v2"`, "rand.New(rand.NewPCG(1, 2))", 2},
		{`mathrand "math/rand"`, "mathrand.Intn(3)", 1},
		{`"pgregory.net/rapid"`, "rapid.Check(t, property)", 1},
		{`"pgregory.net/rapid"`, "rapid.Int()", 0},
		{`"math/rand/v2"`, "func(r *rand.Rand) { r.IntN(3) }(seeded.Rand(t, 1, 2))", 0},
		{`"crypto/rand"`, "rand.Read(key)", 0},
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; import "+tt.imports+"; func f() { "+tt.call+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(unseededCalls(file)); got != tt.want {
			t.Errorf("%s: found %d calls, want %d", tt.call, got, tt.want)
		}
	}
}
