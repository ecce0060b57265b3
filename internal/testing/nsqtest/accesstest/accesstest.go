// Package accesstest checks the role tables of nsqd, nsqlookupd and nsqadmin.
package accesstest

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
)

// UsersFile writes an --auth-file with one user for each role. The role's name is also the user's
// token and certificate name. Anonymous clients are rejected.
func UsersFile(t testing.TB) string {
	t.Helper()
	var text []byte
	for role := access.Viewer; role <= access.Member; role++ {
		text = fmt.Appendf(text, "[users.%s]\nrole = \"%[1]s\"\ncertificate = \"%[1]s\"\ntoken_sha256 = \"%x\"\n", role, sha256.Sum256([]byte(role.String())))
	}
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Declared fails the test unless table declares exactly the given names.
func Declared[R any](t testing.TB, table map[string]R, names []string) {
	t.Helper()
	for _, name := range names {
		if _, ok := table[name]; !ok {
			t.Errorf("%s has no role in the table", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(table)) {
		if !slices.Contains(names, name) {
			t.Errorf("the table has a role for %s, which does not exist", name)
		}
	}
}

// Rules restate the manual's roles, so that a test does not compare a role table with itself. The
// first matching rule applies.
type Rules[R any] []struct {
	Role    R
	Pattern string // a regular expression for the whole name of a route, command or action
}

// Required returns the role that name must require. It fails the test if no rule matches.
func (rules Rules[R]) Required(t testing.TB, name string) (role R) {
	t.Helper()
	for _, rule := range rules {
		if regexp.MustCompile("^(?:" + rule.Pattern + ")$").MatchString(name) {
			return rule.Role
		}
	}
	t.Fatalf("no rule states the role of %s", name)
	return role
}

// Walk requests every route of rt with every role of UsersFile, and without credentials. It expects
// the documented roles, not those of table. It runs no handler, because a permitted
// request might stop the daemon.
func Walk(t testing.TB, table access.Table, rt *httpapi.Router, documented Rules[access.Role]) {
	t.Helper()
	Declared(t, table, rt.Routes())
	for _, route := range rt.Routes() {
		required := documented.Required(t, route)
		method, path, _ := strings.Cut(route, " ")
		methods := []string{method}
		if method == http.MethodGet {
			methods = append(methods, http.MethodHead)
		}
		for _, method := range methods {
			for role := access.Public; role <= access.Member; role++ {
				r := httptest.NewRequest(method, strings.NewReplacer("{", "", "}", "").Replace(path), nil)
				denial := http.StatusUnauthorized
				if role != access.Public {
					r.Header.Set("Authorization", "Bearer "+role.String())
					denial = http.StatusForbidden
				}
				if err := rt.Admit(r); (err == nil) != (role >= required) {
					t.Errorf("%s %s with %s: error %v, want a refusal exactly below role %s", method, path, role, err, required)
				} else if err != nil {
					w := httptest.NewRecorder()
					rt.ServeHTTP(w, r)
					if w.Code != denial {
						t.Errorf("%s %s with %s: status %d, want %d", method, path, role, w.Code, denial)
					}
				}
			}
		}
	}
}

// Commands returns the string constants in the case clauses of a function in a Go source file.
func Commands(t testing.TB, file, function string) (names []string) {
	t.Helper()
	source, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(source, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			return node.Name.Name == function
		case *ast.CaseClause:
			for _, value := range node.List {
				if literal, ok := value.(*ast.BasicLit); ok && literal.Kind == token.STRING {
					name, _ := strconv.Unquote(literal.Value) // the parser has validated it
					names = append(names, name)
				}
			}
		}
		return true
	})
	return names
}
