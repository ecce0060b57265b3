package web

import (
	"html/template"
	"regexp"
	syntax "text/template/parse"
)

var lineBreaks = regexp.MustCompile(`\r?\n\s*`)

// unindent replaces each line break in the markup of t's templates, and the indentation after it, by one
// space. A browser shows both alike outside pre, textarea and attribute values, but every row of a table
// would repeat the indentation. The values that a template inserts are not affected.
func unindent(t *template.Template) {
	for _, one := range t.Templates() {
		if one.Tree != nil {
			unindentLists(one.Tree.Root)
		}
	}
}

// unindentLists works on the parsed template, so that its errors keep their line numbers.
func unindentLists(lists ...*syntax.ListNode) {
	for _, list := range lists {
		if list == nil {
			continue
		}
		for _, node := range list.Nodes {
			switch n := node.(type) {
			case *syntax.TextNode:
				n.Text = lineBreaks.ReplaceAll(n.Text, []byte(" "))
			case *syntax.IfNode:
				unindentLists(n.List, n.ElseList)
			case *syntax.RangeNode:
				unindentLists(n.List, n.ElseList)
			case *syntax.WithNode:
				unindentLists(n.List, n.ElseList)
			}
		}
	}
}
