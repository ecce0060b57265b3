package api

import (
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/presence"
)

// wildcardTopic selects all topics in /lookup and /channels, as in upstream NSQ. Write endpoints
// reject it.
const wildcardTopic = "*"

// allProducers returns the active real nsqds that have at least one topic without a tombstone.
func (s *Server) allProducers(v *fsm.View, now time.Time) []cluster.NSQD {
	var all []*fsmpb.Producer
	for p := range v.Producers() {
		if !p.Active || presence.Simulated(p.Info) {
			continue
		}
		for _, at := range p.Topics() {
			if hidden, _ := s.tombstoned(at, now); !hidden {
				all = append(all, p.Info)
				break
			}
		}
	}
	return s.suspects().list(all)
}

// allChannels returns the sorted channels of all topics. A name appears once for each topic that
// has it.
func allChannels(v *fsm.View) (all []string) {
	for topic := range v.TopicsWithDormant() {
		all = append(all, topic.Channels()...)
	}
	slices.Sort(all)
	return all
}
