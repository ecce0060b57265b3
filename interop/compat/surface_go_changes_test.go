package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/goapi"
)

// These tests check on small synthetic modules which changes of the Go API TestSurface accepts.

// goSources maps the import path of each package of the module "m" to its source, without the
// package clause. A single quote stands for a backquote.
type goSources map[string]string

func (s goSources) file(importPath string) string {
	return "package " + path.Base(importPath) + "\n" + strings.ReplaceAll(s[importPath], "'", "`")
}

// replace returns a copy of s in which old is replaced in all sources and import paths.
func (s goSources) replace(old, replacement string) goSources {
	edited := make(goSources)
	for importPath, source := range s {
		edited[strings.ReplaceAll(importPath, old, replacement)] = strings.ReplaceAll(source, old, replacement)
	}
	return edited
}

// add returns a copy of s with more declarations in one package.
func (s goSources) add(importPath, declarations string) goSources {
	edited := maps.Clone(s)
	edited[importPath] += "\n" + declarations
	return edited
}

type importerFunc func(string) (*types.Package, error)

func (f importerFunc) Import(importPath string) (*types.Package, error) { return f(importPath) }

// check type-checks s in memory, which is much faster than goapi.Load.
func (s goSources) check(t *testing.T) *goapi.Module {
	t.Helper()
	fset := token.NewFileSet()
	checked := make(map[string]*types.Package)
	var load importerFunc
	load = func(importPath string) (*types.Package, error) {
		if pkg := checked[importPath]; pkg != nil {
			return pkg, nil
		}
		file, err := parser.ParseFile(fset, importPath, s.file(importPath), 0)
		if err != nil {
			return nil, err
		}
		checked[importPath], err = (&types.Config{Importer: load}).Check(importPath, fset, []*ast.File{file}, nil)
		return checked[importPath], err
	}
	module := &goapi.Module{Path: "m"}
	for _, importPath := range slices.Sorted(maps.Keys(s)) {
		pkg, err := load(importPath)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(importPath, "/internal/") {
			module.Packages = append(module.Packages, pkg)
		}
	}
	return module
}

const policySource = `
type Status struct { Limits []Limit 'json:"limits"' }
func (Status) Active() bool { return true }
type Limit struct { Depth int }
type Unused struct { Count int }`

// releasedAPI declares its API in the public package.
var releasedAPI = goSources{
	"m/internal/policy": policySource,
	"m/api": `import "m/internal/policy"
const Max = 10
var ErrClosed error
type Options struct { Size int 'flag:"size" usage:"queue size"' }
func (*Options) Validate() error { return nil }
type ID [16]byte
func (ID) String() string { return "" }
type Stats struct { Policy *policy.Status; counters }
type counters struct { Sent int }
type Store interface { Put(id ID, bodies ...[]byte) error; Close() }
type Topic struct{}
func (*Topic) Publish(body []byte) (ID, error) { return ID{}, nil }
func New(opts *Options) *Topic { return nil }
func First[T any](list []T) T { return list[0] }`,
}

// refactoredAPI has the API of releasedAPI, with aliases and forwarding to an internal package.
var refactoredAPI = goSources{
	"m/internal/policy": policySource,
	"m/internal/queue": `import "m/internal/policy"
const Max = 10
var ErrClosed error
type Config struct { Size int 'flag:"size" usage:"new help text"' }
func (*Config) Validate() error { return nil }
type ID [16]uint8
func (ID) String() string { return "" }
type Stats struct { Policy *policy.Status; counters }
type counters struct { Sent int }
type closer interface { Close() }
type Store interface { Put(ID, ...[]byte) error; closer }
type Queue struct{}
func (*Queue) Publish([]byte) (ID, error) { return ID{}, nil }`,
	"m/api": `import "m/internal/queue"
const Max = queue.Max
var ErrClosed = queue.ErrClosed
type (Options = queue.Config; ID = queue.ID; Stats = queue.Stats; Store = queue.Store)
type Topic struct{ q *queue.Queue }
func (t *Topic) Publish(b []byte) (queue.ID, error) { return t.q.Publish(b) }
func New(*queue.Config) *Topic { return nil }
func First[E interface{}](list []E) E { return list[0] }`,
}

var releasedEntries = []string{
	"m/api const Max untyped int",
	"m/api func (*Options) Validate() error",
	"m/api func (*Topic) Publish([]byte) (ID, error)",
	"m/api func (ID) String() string",
	"m/api func ({Stats.Policy}) Active() bool",
	"m/api func First[any]([]$1) $1",
	"m/api func New(*Options) *Topic",
	"m/api type ID [16]byte",
	"m/api type Options struct",
	"m/api type Options struct, Size int `flag:\"size\"`",
	"m/api type Stats struct",
	"m/api type Stats struct, Policy *{Stats.Policy}",
	"m/api type Stats struct, promoted Sent int",
	"m/api type Store interface",
	"m/api type Store interface, Close()",
	"m/api type Store interface, Put(ID, ...[]byte) error",
	"m/api type Topic struct",
	"m/api type {Stats.Policy.Limits} struct",
	"m/api type {Stats.Policy.Limits} struct, Depth int",
	"m/api type {Stats.Policy} struct",
	"m/api type {Stats.Policy} struct, Limits []{Stats.Policy.Limits} `json:\"limits\"`",
	"m/api var ErrClosed error",
}

var growing = []string{"m/api"}

// entriesNotIn returns the entries of a that are not in b.
func entriesNotIn(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(entry string) bool { return slices.Contains(b, entry) })
}

func wantEntries(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got entries:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestGoSurfaceListsTheReachableAPI(t *testing.T) {
	t.Parallel()
	wantEntries(t, releasedAPI.check(t).Entries(nil, growing), releasedEntries)
}

func TestGoSurfaceAcceptsCompatibleChanges(t *testing.T) {
	t.Parallel()
	for name, changed := range map[string]goSources{
		"aliases and forwarding":       refactoredAPI,
		"moved internal package":       refactoredAPI.replace("m/internal/", "m/api/internal/moved/"),
		"renamed internal package":     refactoredAPI.replace("policy", "rules").replace("queue", "core"),
		"renamed internal type":        refactoredAPI.replace("Status", "State"),
		"alias to a public package":    refactoredAPI.replace("m/internal/queue", "m/queue"),
		"changed unreachable type":     refactoredAPI.replace("Count int", ""),
		"second alias":                 refactoredAPI.add("m/api", "type Config = queue.Config"),
		"alias to a reachable type":    releasedAPI.add("m/api", "type Status = policy.Status"),
		"shorter route to a type":      releasedAPI.add("m/api", "var Default policy.Limit"),
		"new field":                    refactoredAPI.replace("Depth int", "Depth, Bytes int"),
		"value instead of pointer":     refactoredAPI.replace("(*Config) Validate", "(Config) Validate"),
		"method promoted to a wrapper": refactoredAPI.replace("q *queue.Queue", "*queue.Queue").replace("func (t *Topic)", "//"),
	} {
		t.Run(name, func(t *testing.T) {
			module := changed.check(t)
			recorded := module.Entries(releasedEntries, growing)
			wantEntries(t, entriesNotIn(releasedEntries, recorded), nil)
			// The next release starts from the recorded entries.
			wantEntries(t, module.Entries(recorded, growing), recorded)
		})
	}
}

func TestGoSurfaceRejectsIncompatibleChanges(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, old, replacement, lost string }{
		{"removed method of an alias", "func (*Config) Validate", "//", "func (*Options) Validate"},
		{"changed method of an alias", "Validate()", "Validate(bool)", "func (*Options) Validate"},
		{"pointer instead of value", "(ID) String", "(*ID) String", "func (ID) String"},
		{"removed forwarding method", "func (t *Topic)", "//", "func (*Topic) Publish"},
		{"changed forwarding method", "(b []byte)", "(b []byte, n int)", "func (*Topic) Publish"},
		{"removed field", "Size int", "size int", "type Options struct, Size"},
		{"changed field", "Size int", "Size int64", "type Options struct, Size"},
		{"changed tag", `flag:"size"`, `flag:"length"`, "type Options struct, Size"},
		{"field moved to an embedded struct", "type Config struct", "type Config struct { base }; type base struct", "type Options struct, Size"},
		{"removed promoted field", "Sent int", "", "type Stats struct, promoted Sent"},
		{"removed function", "func New", "//", "func New"},
		{"changed function", "New(*queue.Config)", "New(queue.Config)", "func New"},
		{"changed constraint", "E interface{}", "E comparable", "func First"},
		{"removed interface method", "; closer }", "}", "type Store interface, Close"},
		{"changed interface method", "...[]byte", "[][]byte", "type Store interface, Put"},
		{"removed constant", "const Max = queue.Max", "", "const Max"},
		{"changed constant type", "Max = 10", "Max int8 = 10", "const Max"},
		{"removed variable", "var ErrClosed = queue.ErrClosed", "", "var ErrClosed"},
		{"changed variable type", "ErrClosed error", "ErrClosed string", "var ErrClosed"},
		{"changed underlying type", "[16]uint8", "[8]uint8", "type ID"},
		{"removed alias", "Options = queue.Config;", "", "type Options struct"},
		{"definition instead of alias", "Options = queue.Config", "Options queue.Config", "func New"},
		{"removed method of an internal type", "func (Status) Active", "//", "func ({Stats.Policy}) Active"},
		{"changed tag of an internal type", `json:"limits"`, `json:"bounds"`, "type {Stats.Policy} struct, Limits"},
		{"removed field of a nested internal type", "Depth int", "", "type {Stats.Policy.Limits} struct, Depth"},
		{"different internal type", "*policy.Status", "*policy.Unused", "type {Stats.Policy} struct, Limits"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			module := refactoredAPI.replace(tc.old, tc.replacement).check(t)
			for _, growing := range [][]string{growing, nil} {
				lost := entriesNotIn(releasedEntries, module.Entries(releasedEntries, growing))
				if !slices.ContainsFunc(lost, func(entry string) bool { return strings.HasPrefix(entry, "m/api "+tc.lost) }) {
					t.Errorf("with growing packages %q, lost %q, want %q", growing, lost, tc.lost)
				}
			}
		})
	}
}

func TestGoSurfaceRecordsNewEntriesOnlyForGrowingPackages(t *testing.T) {
	t.Parallel()
	old := releasedAPI.add("m/tool", "type Job struct { Name string }")
	released := old.check(t).Entries(nil, []string{"m/api", "m/tool"})
	module := old.replace("Name string", "Name, Owner string").add("m/tool", "func Run() {}").
		add("m/api", "func Count(ID) policy.Unused { panic(0) }").check(t)

	recorded := module.Entries(released, growing)
	wantEntries(t, entriesNotIn(released, recorded), nil)
	wantEntries(t, entriesNotIn(recorded, released), []string{
		"m/api func Count(ID) {Count#2}",
		"m/api type {Count#2} struct",
		"m/api type {Count#2} struct, Count int",
	})
}

func TestGoSurfaceOmitsCommandsAndInternalPackages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := map[string]string{"go.mod": "module m\ngo 1.26\n", "cmd/main.go": "package main\nfunc Run() {}\nfunc main() {}\n"}
	for importPath := range refactoredAPI {
		files[strings.TrimPrefix(importPath, "m/")+"/source.go"] = refactoredAPI.file(importPath)
	}
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	module, err := goapi.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	wantEntries(t, module.Entries(nil, []string{"m/api", "m/cmd", "m/internal/queue"}), releasedEntries)
}
