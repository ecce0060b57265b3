package queue

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// A lockNeed is what a function requires of its caller. A higher value includes the lower ones.
type lockNeed int

const (
	needsNothing lockNeed = iota
	needsLock
	releasesLock
)

var lockSuffixes = map[lockNeed]string{needsLock: "Locked", releasesLock: "Unlocking"}

// queueCondWait matches a wait on a condition variable of a backlog or an enforcer.
var queueCondWait = regexp.MustCompile(`\.(diskFree|ended|runEnded)\.Wait$`)

func lockNeedOf(name string) lockNeed {
	for need, suffix := range lockSuffixes {
		if strings.HasSuffix(name, suffix) {
			return need
		}
	}
	return needsNothing
}

// missingSuffix returns the suffix that f needs because of a call, or "" if its name is correct. It reads
// f in source order up to the first mu.Lock, and does not tell one mutex from another.
func missingSuffix(f *ast.FuncDecl) (suffix, callee string) {
	locked, highest := false, lockNeedOf(f.Name.Name)
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || locked {
			return !locked
		}
		name := types.ExprString(call.Fun)
		need := lockNeedOf(name)
		switch {
		case strings.HasSuffix(name, ".mu.Lock"), strings.HasSuffix(name, ".mu.RLock"):
			locked = true
		case strings.HasSuffix(name, ".mu.Unlock"), queueCondWait.MatchString(name):
			need = releasesLock
		}
		if need > highest {
			highest, suffix, callee = need, lockSuffixes[need], name
		}
		return true
	})
	return suffix, callee
}

func TestLockSuffixes(t *testing.T) {
	suffixed := 0
	for _, file := range parseSources(t) {
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if lockNeedOf(f.Name.Name) != needsNothing {
				suffixed++
			}
			if suffix, callee := missingSuffix(f); suffix != "" {
				t.Errorf("%s: %s calls %s, so it must lock the mutex first or have the suffix %s", sourcePositions.Position(f.Pos()), f.Name.Name, callee, suffix)
			}
		}
	}
	if suffixed == 0 {
		t.Error("found no function with a lock suffix")
	}
}

func TestMissingLockSuffixIsFound(t *testing.T) {
	for source, want := range map[string]string{
		"func f() { c.gLocked() }":                      "Locked",
		"func f() { c.gLocked(); c.mu.Lock() }":         "Locked",
		"func fLocked() { c.gUnlocking() }":             "Unlocking",
		"func fLocked() { c.mu.Unlock(); c.mu.Lock() }": "Unlocking",
		"func f() { c.mu.Lock(); c.gUnlocking() }":      "",
		"func fUnlocking() { c.gLocked() }":             "",
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := missingSuffix(file.Decls[0].(*ast.FuncDecl)); got != want {
			t.Errorf("%s: got the suffix %q, want %q", source, got, want)
		}
	}
}
