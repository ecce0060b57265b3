package cluster

import "slices"

// MaxListedNSQDs bounds NSQDList.Addresses.
const MaxListedNSQDs = 20

// An NSQDList names some nsqds of a set that may be large.
type NSQDList struct {
	Count     int      `json:"count"`     // of the whole set
	Addresses []string `json:"addresses"` // the first HTTP addresses in sorted order
}

// ListNSQDs returns the list of the distinct addresses, which is zero if there are none.
func ListNSQDs(addresses []string) NSQDList {
	all := slices.Compact(slices.Sorted(slices.Values(addresses)))
	return NSQDList{len(all), all[:min(len(all), MaxListedNSQDs)]}
}
