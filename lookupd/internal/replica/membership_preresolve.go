package replica

import (
	"context"
	"slices"

	"nsqraft/lookupd/internal/peerpb"
)

// preresolve dials each address in the configuration until it has answered once, which fills
// the dialer's DNS cache. Followers otherwise first dial each other during an election, and a
// slow name server would delay the failover.
func (m *membership) preresolve(ctx context.Context) {
	reached := make(map[string]bool)
	for sleep(ctx, maintenanceInterval); ctx.Err() == nil && m.departed() == ""; sleep(ctx, clusterCheckInterval) {
		var addresses []string
		for _, s := range m.quorum.servers() {
			if !reached[string(s.Address)] {
				addresses = append(addresses, string(s.Address))
			}
		}
		for _, st := range m.survey(ctx, addresses, &peerpb.StatusRequest{}) {
			if slices.Contains(addresses, st.Address) {
				reached[st.Address] = true
			}
		}
	}
}
