package history

import "time"

func probeHistories() []smallHistory {
	probed := func(p Probe) *script {
		p.Name, p.Bound = "result", 2*time.Second
		return quietRun().fault("kill", "n1,n2", "one-survivor", 0, 9_000).with(func(r *Run) { r.Faults[0].Probes = []Probe{p} })
	}
	frozen := quietRun().fault("pause", "nsqd1", "nsqd-pause", 0, 12_000)
	frozen.Faults[0].Probes = []Probe{{Order: true, Bound: 10_000 * ms, End: 11_000 * ms}}
	return []smallHistory{
		{"frozen nsqd listed last too late", frozen, "available/silent-last", Missed, "slow"},
		{"slow member is never promoted", probed(Probe{CatchUp: true, End: 2_000 * ms, Error: "no voter"}), "cluster/slow-member-catches-up", Missed, "no voter"},
		{"probe in time", probed(Probe{End: 2_000 * ms}), "available/discovery", Holds, "1 probe"},
		{"probe late", probed(Probe{End: 2_001 * ms}), "available/discovery", Missed, "slow: one-survivor"},
		{"probe of discovery only", probed(Probe{End: 2_001 * ms}), "messages/fair-delivery", NotTested, ""},
		{"probe without a result", probed(Probe{Delivery: true, End: ms, Error: "starved"}), "messages/fair-delivery", Missed, "starved"},
		{"probe of stock", probed(Probe{End: 9_000 * ms}).header(func(h *Header) { h.Against = "stock" }), "available/discovery", NotTested, ""},
	}
}
