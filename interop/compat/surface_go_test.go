package compat

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// exported returns what the packages of our module export that others can import: each
// function, type, field, method, constant and variable, with its form.
func exported(t *testing.T, _ []string) (lines []string) {
	list, err := exec.Command("go", "list", "-C", "..", "-f", `{{if ne .Name "main"}}{{.ImportPath}} {{.Dir}} {{join .GoFiles " "}}{{end}}`, "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for p := range strings.Lines(string(list)) {
		fields := strings.Fields(p)
		if len(fields) < 3 || strings.Contains(fields[0], "internal") {
			continue
		}
		for _, name := range fields[2:] {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(fields[1], name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			if ast.FileExports(f) {
				for _, d := range f.Decls {
					for _, line := range declared(d) {
						lines = append(lines, fields[0]+" "+strings.Join(strings.Fields(line), " "))
					}
				}
			}
		}
	}
	return lines
}

// declared returns the lines of a declaration of which ast.FileExports has left what is
// exported.
func declared(d ast.Decl) (lines []string) {
	if f, ok := d.(*ast.FuncDecl); ok {
		if f.Recv != nil && !ast.IsExported(strings.TrimPrefix(text(f.Recv.List[0].Type), "*")) {
			return nil // of what others cannot name
		}
		f.Body = nil
		for _, l := range []*ast.FieldList{f.Recv, f.Type.Params, f.Type.Results} {
			unname(l)
		}
		return []string{text(f)}
	}
	say := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for _, spec := range d.(*ast.GenDecl).Specs {
		switch s := spec.(type) {
		case *ast.ValueSpec:
			for _, name := range s.Names {
				if name.IsExported() {
					say("%v %s", d.(*ast.GenDecl).Tok, name)
				}
			}
		case *ast.TypeSpec:
			switch typ := s.Type.(type) {
			case *ast.StructType:
				say("type %s struct", s.Name)
				for _, f := range typ.Fields.List {
					if len(f.Names) == 0 {
						say("type %s struct, embedded %s", s.Name, text(f.Type))
					}
					for _, name := range f.Names {
						say("type %s struct, %s %s%s", s.Name, name, text(f.Type), tag(f))
					}
				}
			case *ast.InterfaceType:
				say("type %s interface", s.Name)
				for _, f := range typ.Methods.List {
					for _, name := range f.Names {
						say("type %s interface, %s%s", s.Name, name, strings.TrimPrefix(text(f.Type), "func"))
					}
				}
			default:
				say("type %s %s", s.Name, text(s.Type))
			}
		}
	}
	return lines
}

// unname leaves the types of a list, one for each name: names of parameters are no promise.
func unname(l *ast.FieldList) {
	if l == nil {
		return
	}
	var types []*ast.Field
	for _, f := range l.List {
		for range max(1, len(f.Names)) {
			types = append(types, &ast.Field{Type: f.Type})
		}
	}
	l.List = types
}

// tag returns a field's tag without what is there for people, or for protobuf.
func tag(f *ast.Field) string {
	if f.Tag == nil || strings.Contains(f.Tag.Value, "protobuf:") {
		return ""
	}
	form, _, described := strings.Cut(f.Tag.Value, " usage:")
	if described {
		form += "`"
	}
	return " " + form
}

func text(n any) string {
	var b bytes.Buffer
	printer.Fprint(&b, token.NewFileSet(), n) // a Buffer takes all
	return b.String()
}
