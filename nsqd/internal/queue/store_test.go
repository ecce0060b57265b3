package queue

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// diskQueueUses returns the places outside the store's files that use its disk queue, or name that type.
func diskQueueUses(files []*ast.File) (found []string) {
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
	// The package's own names resolve without its imports, which are slow to load.
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("queue", sourcePositions, files, info)
	field, _, _ := types.LookupFieldOrMethod(pkg.Scope().Lookup("store").Type(), true, pkg, "queue")
	sealed := []types.Object{field, pkg.Scope().Lookup("diskQueuesOf")}

	for _, file := range files {
		if strings.HasPrefix(sourcePositions.File(file.Pos()).Name(), "store") {
			continue
		}
		for n := range ast.Preorder(file) {
			uses := false
			switch n := n.(type) {
			case *ast.Ident:
				uses = info.Uses[n] != nil && slices.Contains(sealed, info.Uses[n])
			case *ast.SelectorExpr:
				uses = types.ExprString(n) == "diskqueue.Queue"
			}
			if uses {
				found = append(found, fmt.Sprint(sourcePositions.Position(n.Pos())))
			}
		}
	}
	return found
}

func TestOnlyTheStoreUsesItsDiskQueue(t *testing.T) {
	for _, place := range diskQueueUses(parseSources(t)) {
		t.Errorf("%s uses a disk queue; add an operation to the store instead", place)
	}
}

func TestForeignUseOfADiskQueueIsFound(t *testing.T) {
	for _, c := range []struct {
		file, source string
		want         int
	}{
		{"other.go", "func f(b *backlog) { b.store.queue.Depth() }", 1},
		{"other.go", "func (r *recount) f() { r.queue.Depth() }", 1},
		{"other.go", "func f() { diskQueuesOf(nil) }", 1},
		{"other.go", "func f(s *store) { _ = s.inspector.(*diskqueue.Queue) }", 1},
		{"other.go", "func f(b *backlog) { b.store.Depth(); println(b.replication.queue) }", 0},
		{"store_other.go", "func f(b *backlog) { b.store.queue.Depth() }", 0},
	} {
		file, err := parser.ParseFile(sourcePositions, c.file, "package queue; "+c.source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := diskQueueUses(append(parseSources(t), file)); len(got) != c.want {
			t.Errorf("%s in %s: found %q, want %d uses", c.source, c.file, got, c.want)
		}
	}
}
