// Package releases names the commit of each earlier release. The tests build older programs only
// from these commits.
package releases

import "slices"

// A Release is an earlier version of nsqraft.
type Release struct {
	Version string // as in CHANGELOG.md
	Commit  string
}

// table lists the releases before the current version, the oldest first. It omits 0.2.0.
var table = []Release{
	{"0.1.0", "a3be41f"},
	{"0.3.0", "7de2b35"}, // later commits of this version write format 2 of a member's data directory
	{"0.4.0", "99b70b3"},
	{"0.5.0", "715d582"},
	{"0.6.0", "27bbbce9"},
	{"0.7.0", "772f3dad"},
	{"0.8.0", "dee2c1e1"},
	{"0.9.0", "b52f8d9a"},
	{"0.10.0", "26459d00"},
	{"0.11.0", "ba49ae63"},
	{"0.12.0", "824d3a0a"},
}

// Previous returns the release before the current version.
func Previous() Release { return table[len(table)-1] }

// Commit returns the commit of a version, such as 0.4.0. It panics if the table lacks that version.
func Commit(version string) string {
	i := slices.IndexFunc(table, func(r Release) bool { return r.Version == version })
	if i < 0 {
		panic("the table of releases lacks version " + version)
	}
	return table[i].Commit
}

// Reported returns the version as the programs of r report it.
func (r Release) Reported() string { return "1.3.0+raft." + r.Version }
