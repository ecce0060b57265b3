package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"testing"

	"nsqraft/internal/api/progress"
)

func TestEachKindBelongsToOneCheck(t *testing.T) {
	listedBy := make(map[Kind][]string)
	for _, c := range checks {
		for _, kind := range c.kinds {
			listedBy[kind] = append(listedBy[kind], c.name)
		}
	}

	declared := declaredKinds(t)
	for kind := range problemKinds(t) {
		if kind == plannedKind { // only silences have it
			continue
		}
		if !declared[kind] {
			t.Errorf("the kind %s has no constant in kinds.go", kind)
		}
		if len(listedBy[kind]) != 1 {
			t.Errorf("the kind %s is listed by the checks %q, want exactly one", kind, listedBy[kind])
		}
	}
}

func TestEachTroubleIsAKind(t *testing.T) {
	declared := declaredKinds(t)
	for _, trouble := range progress.Troubles {
		if !declared[Kind(trouble)] {
			t.Errorf("the trouble %s has no constant in kinds.go", trouble)
		}
	}
}

// declaredKinds returns the values of the constants in kinds.go.
func declaredKinds(t *testing.T) map[Kind]bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "kinds.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	kinds := make(map[Kind]bool)
	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok {
			continue
		}
		for _, value := range spec.Values {
			literal, ok := value.(*ast.BasicLit)
			if !ok {
				t.Fatalf("the value of %s is not a literal", spec.Names)
			}
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatalf("%s: %v", spec.Names, err)
			}
			if kinds[Kind(text)] {
				t.Errorf("two constants have the value %q", text)
			}
			kinds[Kind(text)] = true
		}
	}
	return kinds
}
