package presence

import (
	"encoding/json"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

// A State summarizes what the registry has recorded about an nsqd. The alerts read it as a metric label.
type State string

const (
	registered       State = "registered"        // no other nsqd has its messages
	replicated       State = "replicated"        // registered; a replica stores its messages, or has taken them over
	stateUnknown     State = "disconnected"      // absent; it is unknown whether messages are unavailable
	stranded         State = "stranded"          // it does not serve messages that no running nsqd has
	awaitingFailover State = "awaiting_failover" // absent, and its replica is registered
	failedOver       State = "failed_over"       // absent after a complete failover
	writtenOff       State = "written_off"       // absent, and silenced as permanently lost
)

// Standing is the State of the nsqd at one address.
type Standing struct {
	State    State
	Absent   bool
	Messages int64 // the last recorded count of an absent nsqd; 0 if unknown
}

// Standings returns the registered and absent nsqds by HTTP address. It omits simulated nsqds, and those that
// exited without messages or handed them over.
func Standings(v *fsm.View, now time.Time) map[string]Standing {
	var st cluster.Status
	Fill(&st, v, Missing(v, now), now)
	all := make(map[string]Standing)
	roster := RosterOf(v)
	slices.SortStableFunc(st.Absent, func(a, b cluster.Absence) int { return a.Since.Compare(b.Since) })
	for _, a := range st.Absent { // the latest at each address remains
		all[a.NSQD] = Standing{State: absentState(&st, roster, a), Absent: true, Messages: a.Messages}
	}
	for p := range v.Producers() {
		for _, id := range p.Sessions() {
			if info := v.Session(id).Info; !Simulated(info) {
				all[Address(info)] = Standing{State: registeredState(v, info.DataId)}
			}
		}
	}
	return all
}

func registeredState(v *fsm.View, id string) State {
	switch c := stored.Load(v, id); {
	case c.State == replicaset.FailedOver && c.Failover.Completeness == replicaset.Incomplete:
		return stranded
	case c.State == replicaset.FailedOver, len(c.Holders()) > 0:
		return replicated
	}
	return registered
}

func absentState(st *cluster.Status, roster Roster, a cluster.Absence) State {
	about := func(c cluster.Copy) bool { return cluster.About(a, c.ID, c.NSQD) }
	kept, taken := slices.IndexFunc(st.Kept, about), slices.IndexFunc(st.Taken, about)
	switch {
	case a.WrittenOff:
		return writtenOff
	case !cluster.MayReturn(st, a):
		return failedOver
	case kept >= 0 && roster.Has(st.Kept[kept].KeeperID, st.Kept[kept].Keeper):
		return awaitingFailover
	case kept >= 0, taken < 0 && a.Messages > 0, taken >= 0 && st.Taken[taken].Completeness == string(replicaset.Incomplete):
		return stranded
	}
	return stateUnknown
}

// silencedAsLost reports whether the problem nsqd-gone, nsqd-awaited or messages-lost of a has a silence
// without an expiry or a limit. Package health defines the keys and the fields.
func silencedAsLost(v *fsm.View, a cluster.Absence) bool {
	// sameAbsence is the tolerated difference between the times that the registry and an observer recorded.
	const sameAbsence = 10 * time.Second
	keys := []string{"nsqd-gone|||" + a.NSQD + "|", "nsqd-awaited|||" + a.NSQD + "|", "messages-lost|||" + a.NSQD + "|"}
	return slices.ContainsFunc(v.Notices(), func(n fsm.Note) bool {
		var silence struct {
			Since       time.Time `json:"since"`
			Until       time.Time `json:"until"`
			MaxMessages int64     `json:"max_messages"`
			MaxAge      int64     `json:"max_age"`
		}
		if !slices.Contains(keys, n.ID) || json.Unmarshal(n.Text, &silence) != nil {
			return false
		}
		permanent := silence.Until.IsZero() && silence.MaxMessages == 0 && silence.MaxAge == 0
		return permanent && (silence.Since.IsZero() || a.Since.Sub(silence.Since) <= sameAbsence)
	})
}
