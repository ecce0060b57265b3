package version

import (
	"cmp"
	"strings"

	"golang.org/x/mod/semver"
)

// Compare orders two versions, such as 1.3.0+raft.0.10.0, and returns -1, 0 or +1.
// It compares the upstream NSQ versions first. It then compares the nsqraft versions, which
// semantic versioning ignores as build metadata. An absent or malformed part is the oldest.
func Compare(a, b string) int {
	upstreamA, raftA, _ := strings.Cut(a, "+raft.")
	upstreamB, raftB, _ := strings.Cut(b, "+raft.")
	return cmp.Or(semver.Compare("v"+upstreamA, "v"+upstreamB), semver.Compare("v"+raftA, "v"+raftB))
}
