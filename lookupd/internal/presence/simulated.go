package presence

import (
	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
)

// Simulated reports whether p is one of nsqdrill's simulated nsqds. Such an nsqd accepts no
// connections and has no messages, so only the lookups of its own topics may list it.
func Simulated(p *fsmpb.Producer) bool { return p.GetVersion() == wire.SimulatedVersion }

// CountSimulated returns the number of simulated nsqds in v, and how many of them are connected to
// a running member. The others outlive their drill until their sessions expire.
func CountSimulated(v *fsm.View) (all, connected int) {
	for p := range v.Producers() {
		if !Simulated(p.Info) {
			continue
		}
		all++
		if p.Active && !p.Orphaned() {
			connected++
		}
	}
	return all, connected
}
