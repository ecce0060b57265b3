package web

import (
	"net/url"
	"regexp"
	"strings"
)

// A listFilter selects the rows of a list that have one property. The query parameter "f" holds its Key.
type listFilter[T any] struct {
	Key, Title string
	is         func(T) bool
}

// A filteredList holds the filter and pagination state of the list of topics or of channels.
type filteredList struct {
	part
	Kind  string // the Key of the selected listFilter
	Kinds []kindCount
	Heads []heading
}

// A kindCount is a listFilter with the number of rows that match it and the name filter.
type kindCount struct {
	Key, Title string
	Count      int
}

// filterList returns the rows that match the name filter and the listFilter in q. The first of filters is
// the default.
func filterList[T any](q url.Values, all []T, name func(T) string, filters []listFilter[T]) (list filteredList, rows []T) {
	list = filteredList{part: part{Filter: q.Get("q"), All: len(all)}, Kinds: make([]kindCount, len(filters))}
	selected := 0
	for i, f := range filters {
		list.Kinds[i] = kindCount{Key: f.Key, Title: f.Title}
		if f.Key == q.Get("f") {
			selected = i
			list.Kind = f.Key
		}
	}

	match, err := matcher(cutText(200, list.Filter))
	if err != nil {
		list.Invalid = err.Error()
		return list, nil
	}

	for _, row := range all {
		if list.Filter != "" && !match(name(row)) {
			continue
		}
		for i, f := range filters {
			if f.is(row) {
				list.Kinds[i].Count++
				if i == selected {
					rows = append(rows, row)
				}
			}
		}
	}
	list.Passing = len(rows)
	return list, rows
}

// matcher returns a predicate for the text of a filter box: a case-insensitive substring, or a
// regular expression between slashes.
func matcher(filter string) (func(name string) bool, error) {
	if len(filter) > 1 && filter[0] == '/' && filter[len(filter)-1] == '/' {
		re, err := regexp.Compile(filter[1 : len(filter)-1])
		if err != nil {
			return nil, err
		}
		return re.MatchString, nil
	}
	want := strings.ToLower(filter)
	return func(name string) bool { return strings.Contains(strings.ToLower(name), want) }, nil
}
