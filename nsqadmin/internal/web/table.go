package web

import (
	"cmp"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// A column describes one column of a table with rows of type T.
type column[T any] struct {
	Key, Title string
	Help       string
	Line       string           // time span of the column's sparkline, such as "10 min"; "": none
	Number     bool             // right-aligned, and sorted in descending order on the first click
	Minor      bool             // omitted on narrow screens
	compare    func(a, b T) int // nil: not sortable
}

// withoutColumns returns the columns that have none of the keys.
func withoutColumns[T any](columns []column[T], keys ...string) []column[T] {
	return filter(columns, func(c column[T]) bool { return !slices.Contains(keys, c.Key) })
}

// A heading is the header cell of a column.
type heading struct {
	Title, Help, Line string
	Number, Minor     bool
	Link              string // sorts by it; "": not sortable
	Sorted            string // "ascending", "descending" or "": aria-sort
}

// sortTable sorts rows in place and returns the headings. The query parameter name selects the
// column: "depth" for ascending order, "-depth" for descending. standard is the default. The
// sort is stable.
func sortTable[T any](q url.Values, name, standard string, columns []column[T], rows []T) []heading {
	want := q.Get(name)
	known := func(c column[T]) bool { return c.compare != nil && c.Key == strings.TrimPrefix(want, "-") }
	if !slices.ContainsFunc(columns, known) {
		want = standard
	}
	key, down := strings.CutPrefix(want, "-")

	heads := make([]heading, 0, len(columns))
	for _, c := range columns {
		h := heading{Title: c.Title, Help: c.Help, Line: c.Line, Number: c.Number, Minor: c.Minor}
		if c.compare != nil {
			next := c.Key
			if c.Number {
				next = "-" + next
			}
			if c.Key == key {
				h.Sorted, next = "ascending", "-"+key
				if down {
					h.Sorted, next = "descending", key
				}
				slices.SortStableFunc(rows, func(a, b T) int {
					if down {
						return c.compare(b, a)
					}
					return c.compare(a, b)
				})
			}
			h.Link = "?" + changeQuery(q, name, next, "page", "").Encode()
		}
		heads = append(heads, h)
	}
	return heads
}

// rowsPerPage limits the rows on one page of a list, and thereby the data that a browser fetches
// every second.
const rowsPerPage = 100

// A part holds the filter and pagination state of one page of a list.
type part struct {
	Filter  string
	Invalid string // why Filter is not a valid expression; no row matches then
	Passing int    // rows that pass the filter, on all pages
	All     int
	Pages   []pageLink // empty: there is only one page
}

// partOf filters and paginates rows according to q. A row matches if any of its texts does.
func partOf[T any](q url.Values, rows []T, texts func(T) []string) (part, []T) {
	d := part{Filter: q.Get("q"), All: len(rows)}
	if d.Filter != "" {
		match, err := matcher(cutText(200, d.Filter))
		if err != nil {
			d.Invalid = err.Error()
			return d, nil
		}
		rows = filter(rows, func(row T) bool { return slices.ContainsFunc(texts(row), match) })
	}
	d.Passing = len(rows)
	rows, d.Pages = onPage(rows, rowsPerPage, q.Get("page"))
	return d, rows
}

// onPage returns page number wanted of rows, with size rows per page, and links to the pages if
// there are several. It clamps the page number to the valid range.
func onPage[T any](rows []T, size int, wanted string) ([]T, []pageLink) {
	last := max(1, (len(rows)+size-1)/size)
	n, _ := strconv.Atoi(wanted)
	n = min(max(n, 1), last)
	first := (n - 1) * size
	var links []pageLink
	if last > 1 {
		links = pageLinks(n, last)
	}
	return rows[first:min(first+size, len(rows))], links
}

// A pageLink leads to one page of a list.
type pageLink struct {
	Number  int // 0: a gap
	Current bool
}

// pageLinks returns links to the first page, the last page and the pages around n.
func pageLinks(n, last int) []pageLink {
	var out []pageLink
	gap := false
	for i := 1; i <= last; i++ {
		if i == 1 || i == last || (i >= n-2 && i <= n+2) {
			out = append(out, pageLink{i, i == n})
			gap = false
		} else if !gap {
			out = append(out, pageLink{})
			gap = true
		}
	}
	return out
}

// byFloat orders numbers, with unknown ones as the least.
func byFloat(a, b float64) int {
	switch {
	case math.IsNaN(a) && math.IsNaN(b):
		return 0
	case math.IsNaN(a):
		return -1
	case math.IsNaN(b):
		return 1
	}
	return cmp.Compare(a, b)
}

// filter returns the elements of all for which keep returns true, in a new slice.
func filter[T any](all []T, keep func(T) bool) (out []T) {
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}
