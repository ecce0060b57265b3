package goapi

import (
	"fmt"
	"go/types"
	"strings"
)

// A printer formats types so that identical types have the same text. Unlike types.TypeString, it
// resolves aliases, omits the names of parameters and lets the caller name defined types.
type printer struct {
	name func(*types.Named) string
}

func (p printer) typ(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		if t.Kind() == types.Byte {
			return "byte"
		}
		return types.Typ[t.Kind()].String()
	case *types.Named:
		name := p.name(t.Origin())
		var args []string
		for arg := range t.TypeArgs().Types() {
			args = append(args, p.typ(arg))
		}
		return name + bracketed(args)
	case *types.TypeParam:
		return fmt.Sprintf("$%d", t.Index()+1)
	case *types.Pointer:
		return "*" + p.typ(t.Elem())
	case *types.Slice:
		return "[]" + p.typ(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), p.typ(t.Elem()))
	case *types.Map:
		return "map[" + p.typ(t.Key()) + "]" + p.typ(t.Elem())
	case *types.Chan:
		keyword := map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}
		return keyword[t.Dir()] + p.typ(t.Elem())
	case *types.Signature:
		return "func" + p.signature(t)
	case *types.Struct:
		var parts []string
		for _, f := range fields(t) {
			parts = append(parts, p.field(f))
		}
		return "struct{" + strings.Join(parts, "; ") + "}"
	case *types.Interface:
		return p.interfaceLiteral(t)
	case *types.Union:
		var terms []string
		for term := range t.Terms() {
			text := p.typ(term.Type())
			if term.Tilde() {
				text = "~" + text
			}
			terms = append(terms, text)
		}
		return strings.Join(terms, " | ")
	default:
		panic(fmt.Sprintf("goapi: cannot format a %T", t))
	}
}

func (p printer) interfaceLiteral(t *types.Interface) string {
	if t.Empty() {
		return "any"
	}
	var parts []string
	if !t.IsMethodSet() {
		for embedded := range t.EmbeddedTypes() {
			parts = append(parts, p.typ(embedded))
		}
	}
	for method := range t.Methods() {
		parts = append(parts, method.Name()+p.signature(method.Signature()))
	}
	return "interface{" + strings.Join(parts, "; ") + "}"
}

// signature formats the part of a function's declaration that follows the name.
func (p printer) signature(s *types.Signature) string {
	text := p.typeParams(s.TypeParams())
	params, results := p.tuple(s.Params()), p.tuple(s.Results())
	if last := len(params) - 1; s.Variadic() {
		params[last] = "..." + strings.TrimPrefix(params[last], "[]")
	}
	text += "(" + strings.Join(params, ", ") + ")"
	switch len(results) {
	case 0:
		return text
	case 1:
		return text + " " + results[0]
	default:
		return text + " (" + strings.Join(results, ", ") + ")"
	}
}

func (p printer) tuple(t *types.Tuple) (texts []string) {
	for v := range t.Variables() {
		texts = append(texts, p.typ(v.Type()))
	}
	return texts
}

// typeParams formats the constraints of a list of type parameters.
func (p printer) typeParams(list *types.TypeParamList) string {
	var constraints []string
	for param := range list.TypeParams() {
		constraints = append(constraints, p.typ(param.Constraint()))
	}
	return bracketed(constraints)
}

func (p printer) field(f field) string {
	text := f.Name() + " " + p.typ(f.Type())
	if f.Embedded() {
		text = "embedded " + text
	}
	if f.promoted {
		text = "promoted " + text
	}
	if f.tag != "" {
		text += " `" + f.tag + "`"
	}
	return text
}

func bracketed(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return "[" + strings.Join(list, ", ") + "]"
}
