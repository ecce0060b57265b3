package goapi

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// A typeName is the name of a type in the entries, such as Options or {Stats.Policy}, with the
// package that lists the type.
type typeName struct {
	pkg   *types.Package
	local string
}

// typeNames gives at most one name to each type that the module declares.
type typeNames struct {
	module *Module
	byType map[*types.Named]typeName
	order  []*types.Named // the keys of byType, in the order of naming
}

// nameTypes names the released types, and then the other types that the growing packages reach.
func (m *Module) nameTypes(released, growing []string) *typeNames {
	isReleased := make(map[[2]string]bool) // import path and local name
	for _, entry := range released {
		if words := strings.Fields(entry); len(words) > 3 && words[1] == "type" && words[3] != "=" {
			local, _, _ := strings.Cut(words[2], "[")
			isReleased[[2]string{words[0], local}] = true
		}
	}
	names := &typeNames{module: m, byType: make(map[*types.Named]typeName)}
	names.assign(m.Packages, func(name typeName) bool { return isReleased[[2]string{name.pkg.Path(), name.local}] })

	var packages []*types.Package
	for _, path := range growing {
		if i := slices.IndexFunc(m.Packages, func(pkg *types.Package) bool { return pkg.Path() == path }); i >= 0 {
			packages = append(packages, m.Packages[i])
		}
	}
	names.assign(packages, func(typeName) bool { return true })
	return names
}

// assign gives each unnamed type that the packages reach the first name that accept allows. It
// tries declarations, then aliases, and then the routes of each package, shortest first.
func (n *typeNames) assign(packages []*types.Package, accept func(typeName) bool) {
	offer := func(t *types.Named, name typeName) {
		if _, named := n.byType[t]; !named && accept(name) {
			n.byType[t] = name
			n.order = append(n.order, t)
		}
	}
	for _, aliases := range []bool{false, true} {
		for _, pkg := range packages {
			for _, obj := range exportedObjects(pkg) {
				if decl, ok := obj.(*types.TypeName); ok && decl.IsAlias() == aliases {
					if t, ok := types.Unalias(decl.Type()).(*types.Named); ok && t == t.Origin() && n.module.declares(t) {
						offer(t, typeName{pkg, decl.Name()})
					}
				}
			}
		}
	}
	for _, pkg := range packages {
		follow := func(route string, t types.Type) {
			for i, used := range n.module.typesIn(t) {
				if i == 0 {
					offer(used, typeName{pkg, "{" + route + "}"})
				} else {
					offer(used, typeName{pkg, fmt.Sprintf("{%s#%d}", route, i+1)})
				}
			}
		}
		for _, obj := range exportedObjects(pkg) {
			follow(obj.Name(), obj.Type())
		}
		for i := 0; i < len(n.order); i++ { // follow appends to n.order
			t := n.order[i]
			if n.byType[t].pkg != pkg {
				continue
			}
			route := strings.Trim(n.byType[t].local, "{}") + "."
			for _, f := range fields(t) {
				follow(route+f.Name(), f.Type())
			}
			for _, method := range methods(t) {
				follow(route+method.Name(), method.Type())
			}
			if _, isStruct := t.Underlying().(*types.Struct); !isStruct && !types.IsInterface(t) {
				follow(route+"underlying", t.Underlying())
			}
		}
	}
}

// typesIn returns the module's types in the order in which they appear in the text of t.
func (m *Module) typesIn(t types.Type) (used []*types.Named) {
	printer{func(t *types.Named) string {
		if m.declares(t) {
			used = append(used, t)
		}
		return ""
	}}.typ(t)
	return used
}

// printer returns the printer for the entries of pkg.
func (n *typeNames) printer(pkg *types.Package) printer {
	return printer{func(t *types.Named) string {
		name, named := n.byType[t]
		switch {
		case named && name.pkg == pkg:
			return name.local
		case named:
			return name.pkg.Name() + "." + name.local
		case n.module.declares(t):
			return "{}" // not released, so no released entry may match
		case t.Obj().Pkg() == nil:
			return t.Obj().Name()
		default:
			return t.Obj().Pkg().Name() + "." + t.Obj().Name()
		}
	}}
}
