package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// allowedSkips matches the tests that may be skipped, named PACKAGE.TEST.
type allowedSkips []*regexp.Regexp

// parseSkips returns the entries of list that belong to one of the groups. An entry is a line with
// comma-separated groups and a regular expression for the whole name. A # starts a comment.
func parseSkips(list string, groups ...string) (allowedSkips, error) {
	var allowed allowedSkips
	for i, line := range strings.Split(list, "\n") {
		entry, _, _ := strings.Cut(line, "#")
		fields := strings.Fields(entry)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 2 {
			return nil, fmt.Errorf("line %d: want GROUPS PATTERN", i+1)
		}
		pattern, err := regexp.Compile("^(?:" + fields[1] + ")$")
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		if slices.ContainsFunc(strings.Split(fields[0], ","), func(group string) bool { return slices.Contains(groups, group) }) {
			allowed = append(allowed, pattern)
		}
	}
	return allowed, nil
}

func (a allowedSkips) allows(name string) bool {
	return slices.ContainsFunc(a, func(pattern *regexp.Regexp) bool { return pattern.MatchString(name) })
}
