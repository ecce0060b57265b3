package replicaset

import (
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxText is the maximum length in bytes of an address or a process instance.
const maxText = 512

// ValidID reports whether id is a valid ID of a data directory, which is also safe as a file name.
func ValidID(id string) bool {
	forbidden := func(r rune) bool { return (r < 'A' || r > 'Z') && (r < '0' || r > '9') }
	return len(id) > 0 && len(id) <= 64 && !strings.ContainsFunc(id, forbidden)
}

func validText(s string) bool {
	return len(s) <= maxText && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func (m Member) valid() bool { return ValidID(m.ID) && validText(m.Address) }

func (p Proposal) valid() bool {
	switch {
	case !p.Primary.valid(), !validText(p.Instance), p.Backlog < 0, p.Failover.Messages < 0, p.StoredEpoch > math.MaxInt64,
		len(p.Superseded) > 2*MaxListed, slices.ContainsFunc(p.Superseded, func(o Obsolete) bool { return !ValidID(o.ID) }),
		len(p.StoredHolders) > 2*MaxListed, slices.ContainsFunc(p.StoredHolders, func(m Member) bool { return !m.valid() }):
		return false
	}
	member := p.Member.valid() && p.Member.ID != p.Primary.ID
	switch p.Kind {
	case Start, Degrade, Retire, Stop:
		return p.Instance != ""
	case Join, Promote:
		return p.Instance != "" && member
	case Report, Progress, Release, Missing:
		return member
	case FailOver:
		return member && slices.Contains([]Completeness{Complete, Incomplete, Unknown}, p.Failover.Completeness)
	}
	return false
}
