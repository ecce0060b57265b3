package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// reconnectTime is how long an upstream nsqd may need to register with a restarted member.
const reconnectTime = 31 * time.Second

// dependents reports the nsqds that one more event would remove from the lookups. While a member is not
// healthy, that member's problem explains them.
func (e *evaluation) dependents() {
	c := e.cluster
	if c == nil || !c.Whole() {
		return
	}
	for _, address := range c.FallbackOnly.Addresses {
		e.add(Problem{Kind: KindPartlyRegistered, Severity: Note, NSQD: address,
			What: "nsqd " + address + " is registered only through its fallback.",
			Why:  "It is not connected to a configured member, so after a restart, consumers discover it only if its stored members still apply.",
			Do:   "Set its --lookupd-tcp-address to the current members."})
	}

	restarted := func(m *clusterinfo.Member) bool { return time.Duration(m.UptimeSeconds)*time.Second < reconnectTime }
	if len(c.Members) == 1 || slices.ContainsFunc(c.Members, restarted) {
		return
	}
	var evidence []string
	for _, m := range c.Members {
		if m.Dependents.Count > 0 {
			evidence = append(evidence, fmt.Sprintf("If %s fails, consumers cannot discover %s.", m.ID, NSQDNames(m.Dependents)))
		}
	}
	if evidence != nil {
		e.add(Problem{Kind: KindPartlyRegistered, Severity: Note,
			What: "Some nsqds depend on one member.",
			Why:  strings.Join(evidence, " "),
			Do:   "Give each of them a --lookupd-tcp-address for every member."})
	}
}

// NSQDNames joins the addresses of l for a sentence, and counts those that l omits.
func NSQDNames(l cluster.NSQDList) string {
	if more := l.Count - len(l.Addresses); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(l.Addresses, ", "), more)
	}
	return format.FullList(l.Addresses)
}
