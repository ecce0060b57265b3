package config

import (
	"slices"
	"strings"
)

// flagsAmong returns the flags that the arguments name. It omits unknown names, because they may be secrets.
func flagsAmong(args []string, options []*option) (flags []string) {
	for _, arg := range args {
		arg = strings.TrimSpace(arg)
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-–—"), "=")
		if dashed(arg) && slices.ContainsFunc(options, func(o *option) bool { return o.flag == name }) {
			flags = append(flags, name)
		}
	}
	return flags
}

// sortedSet sorts names in place, and removes duplicates.
func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
