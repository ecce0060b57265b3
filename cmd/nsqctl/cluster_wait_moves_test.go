package main

import (
	"cmp"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

func TestGateWaitsForMoves(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		places    string // see placedNSQDs
		change    func(a, b, c *clusterinfo.Node)
		silent    bool          // a reports no search; otherwise it has searched, and does so again after 3 s
		moveAt    time.Duration // when the move ends that this second search finds; 0 if it finds none
		settlesAt time.Duration // when the other conditions hold
		timeout   time.Duration
		want      time.Duration
		postponed int
	}{
		"one nsqd per zone":          {places: "eu/x eu/y eu/z"},
		"no zones":                   {places: "/ / /"},
		"a move is due":              {places: "/x /x /y", moveAt: 6 * s, want: 6 * s},
		"the move cannot happen":     {places: "/x /x /y", want: 3 * s},
		"a long delay":               {places: "/x /x /y", moveAt: 300 * s, timeout: 900 * s, want: 300 * s},
		"a delay beyond the timeout": {places: "/x /x /y", moveAt: 300 * s, want: 3 * s, postponed: 1},
		"an imminent move":           {places: "/x /x /y", moveAt: 20 * s, timeout: 10 * s, want: 10 * s},
		"no search":                  {places: "/x /x /y", silent: true, want: 15 * s},
		"no search, short timeout":   {places: "/x /x /y", silent: true, timeout: 10 * s, want: 5 * s},
		"no search, late start":      {places: "/x /x /y", silent: true, settlesAt: 12 * s, timeout: 20 * s, want: 16 * s},
		"no search, well placed":     {places: "/x /y /z", silent: true},

		"a shared failure domain": {places: "/ / /", moveAt: 6 * s, want: 6 * s,
			change: func(_, b, _ *clusterinfo.Node) { b.Copies.FailureDomain = "a" }},
		"the other zone stores no copies": {places: "/x /x /y",
			change: func(_, _, c *clusterinfo.Node) { c.Copies.StoresNone = true }},
		"the own region is preferred": {places: "eu/x eu/y us/x",
			change: func(a, _, _ *clusterinfo.Node) { a.Stats.Copies.PrefersOwnRegion = true }},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes := placedNSQDs(tt.places)
			if tt.change != nil {
				tt.change(nodes[0], nodes[1], nodes[2])
			}
			own, began, timeout := nodes[0].Stats.Copies, time.Now(), cmp.Or(tt.timeout, time.Minute)
			g := moveGate{deadline: began.Add(timeout)}
			time.Sleep(tt.settlesAt)

			for ; time.Since(began) < timeout; time.Sleep(s) {
				switch elapsed := time.Since(began); {
				case tt.silent:
				case elapsed < 3*s:
					own.Move = &cluster.MoveSearch{Age: elapsed + s}
				case tt.moveAt == 0:
					own.Move = &cluster.MoveSearch{}
				case elapsed < tt.moveAt:
					own.Move = &cluster.MoveSearch{To: "c", In: tt.moveAt - elapsed}
				default:
					own.Move, own.Keeper, own.KeeperID = nil, "c", "c"
				}
				if g.lacks(clusterinfo.NewView(time.Now(), nil, nodes), time.Now()) == "" {
					break
				}
			}
			if got := time.Since(began); got != tt.want || len(g.postponed) != tt.postponed {
				t.Errorf("%s: waited %v and postponed %q, want %v and %d moves", name, got, g.postponed, tt.want, tt.postponed)
			}
		})
	}
}
