// Package goapi lists the exported API of a Go module in a form that survives refactoring.
//
// An entry is one line: an import path, and then a constant, variable, function, type, field or
// method with its type. Entries omit parameter names, the values of constants, and the package
// that declares a type of the module. Such a type is named after the way in which users reach it:
//
//   - Options is the type that the package exports as Options, directly or as an alias.
//   - {Stats.Policy} is the type in the field or method Policy of Stats, if no package exports it.
//     {Open#2} is the second of the module's types in the signature of Open. The fields and methods
//     of these types have entries too.
//
// A type keeps its released name when a new alias or field also leads to it.
package goapi

import (
	"go/types"
	"slices"
	"strings"
)

// Entries returns, sorted, the released entries that the module still has, and the new entries of
// the packages whose import paths are in growing. If several of these packages reach a new type,
// the first one lists it.
func (m *Module) Entries(released, growing []string) []string {
	isReleased := make(map[string]bool)
	for _, entry := range released {
		isReleased[entry] = true
	}
	names := m.nameTypes(released, growing)
	var entries []string
	// add takes the equivalent forms of one entry. The first form is the one to record.
	add := func(pkg *types.Package, forms ...string) {
		for i, form := range forms {
			entry := pkg.Path() + " " + form
			if isReleased[entry] || (i == 0 && slices.Contains(growing, pkg.Path())) {
				entries = append(entries, entry)
			}
		}
	}
	for _, pkg := range m.Packages {
		p := names.printer(pkg)
		for _, obj := range exportedObjects(pkg) {
			switch obj.(type) {
			case *types.Const:
				add(pkg, "const "+obj.Name()+" "+p.typ(obj.Type()))
			case *types.Var:
				add(pkg, "var "+obj.Name()+" "+p.typ(obj.Type()))
			case *types.Func:
				add(pkg, "func "+obj.Name()+p.signature(obj.Type().(*types.Signature)))
			case *types.TypeName:
				// The loop below lists a type under its own name. Any other name is an alias.
				if target := p.typ(obj.Type()); target != obj.Name() {
					add(pkg, "type "+obj.Name()+" = "+target)
				}
			}
		}
	}
	for t, name := range names.byType {
		p := names.printer(name.pkg)
		prefix := "type " + name.local + p.typeParams(t.TypeParams()) + " "
		switch t.Underlying().(type) {
		case *types.Struct:
			prefix += "struct"
		case *types.Interface:
			prefix += "interface"
		default:
			prefix += p.typ(t.Underlying())
		}
		add(name.pkg, prefix)
		for _, f := range fields(t) {
			add(name.pkg, prefix+", "+p.field(f))
		}
		for _, method := range methods(t) {
			text := method.Name() + p.signature(method.Signature())
			onPointer := "func (*" + name.local + ") " + text
			switch {
			case types.IsInterface(t):
				add(name.pkg, prefix+", "+text)
			case types.NewMethodSet(t).Lookup(nil, method.Name()) != nil:
				add(name.pkg, "func ("+name.local+") "+text, onPointer)
			default:
				add(name.pkg, onPointer)
			}
		}
	}
	slices.Sort(entries)
	return entries
}

func exportedObjects(pkg *types.Package) (objects []types.Object) {
	for _, name := range pkg.Scope().Names() {
		if obj := pkg.Scope().Lookup(name); obj.Exported() {
			objects = append(objects, obj)
		}
	}
	return objects
}

// methods returns the exported methods of t and *t, including promoted methods.
func methods(t *types.Named) (exported []*types.Func) {
	var receiver types.Type = t
	if !types.IsInterface(t) {
		receiver = types.NewPointer(t)
	}
	for selection := range types.NewMethodSet(receiver).Methods() {
		if selection.Obj().Exported() {
			exported = append(exported, selection.Obj().(*types.Func))
		}
	}
	return exported
}

// A field is an exported field of a struct.
type field struct {
	*types.Var
	tag      string
	promoted bool // a composite literal cannot set it
}

// fields returns the exported fields of t, including those that it gets from unexported embedded
// structs. The fields of an exported embedded struct are listed with that struct.
func fields(t types.Type) (exported []field) {
	visited := make(map[*types.Struct]bool)
	var visit func(owner types.Type, promoted bool)
	visit = func(owner types.Type, promoted bool) {
		if pointer, ok := owner.Underlying().(*types.Pointer); ok && promoted {
			owner = pointer.Elem()
		}
		s, ok := owner.Underlying().(*types.Struct)
		if !ok || visited[s] {
			return
		}
		visited[s] = true
		for i := range s.NumFields() {
			f := s.Field(i)
			if selected, _, _ := types.LookupFieldOrMethod(t, true, nil, f.Name()); f.Exported() && selected == f {
				exported = append(exported, field{f, stableTag(s.Tag(i)), promoted})
			} else if !f.Exported() && f.Embedded() {
				visit(f.Type(), true)
			}
		}
	}
	visit(t, false)
	return exported
}

// stableTag removes a flag's help text, which ends its tag, and the tags that protoc generates.
func stableTag(tag string) string {
	if strings.Contains(tag, "protobuf:") {
		return ""
	}
	tag, _, _ = strings.Cut(tag, " usage:")
	return strings.Join(strings.Fields(tag), " ")
}
