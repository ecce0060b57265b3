package cluster

import "slices"

// About reports whether a is the absence of the nsqd with that data directory ID and HTTP address.
// The address decides only if one of the IDs is empty.
func About(a Absence, id, address string) bool {
	if a.ID != "" && id != "" {
		return a.ID == id
	}
	return a.NSQD == address
}

// MayReturn reports whether the cluster still waits for the nsqd of a, an element of s.Absent. It does not
// wait for an nsqd that is written off or has failed over completely. The expiry of channels, the health
// checks and the alerts share this rule.
func MayReturn(s *Status, a Absence) bool {
	about := func(c Copy) bool { return About(a, c.ID, c.NSQD) }
	complete := func(c Copy) bool { return about(c) && c.Completeness == "complete" }
	failedOver := slices.ContainsFunc(s.Taken, complete) && !slices.ContainsFunc(s.Kept, about)
	return !a.WrittenOff && !failedOver
}

// Awaited returns the elements of s.Absent that MayReturn. s may be nil.
func Awaited(s *Status) []Absence {
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Absent), func(a Absence) bool { return !MayReturn(s, a) })
}
