package drill

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/seeded"
)

func TestCatalogueEntriesAreValid(t *testing.T) {
	names := make(map[string]bool)
	for _, d := range Catalogue {
		if names[d.Name] {
			t.Errorf("duplicate drill %s", d.Name)
		}
		names[d.Name] = true
		if d.Explain == "" || strings.HasSuffix(d.Explain, ".") || d.script == nil {
			t.Errorf("%s: explanation %q; want a sentence without a final period, and a script", d.Name, d.Explain)
		}
		for _, k := range d.Needs {
			if !slices.Contains(env.Kinds(), k) {
				t.Errorf("%s requires the unknown fault kind %s", d.Name, k)
			}
		}
		if _, ok := history.BoundOf(d.Name); !ok {
			t.Errorf("%s has no bounds", d.Name)
		}
	}
	for _, name := range smoke {
		if !names[name] {
			t.Errorf("the smoke profile contains the unknown drill %s", name)
		}
	}
}

func allAvailable(*Drill) string { return "" }

// plannedDrills returns the names of at most the first 100 drills of p.
func plannedDrills(p *plan) []string {
	var names []string
	for d := p.next(); d != nil && len(names) < 100; d = p.next() {
		names = append(names, d.Name)
	}
	return names
}

func TestPlan(t *testing.T) {
	tests := []struct {
		opts Options
		want []string
	}{
		{Options{Profile: "smoke"}, smoke},
		{Options{Profile: "smoke", Drills: []string{"pause-all"}}, []string{"pause-all"}},
		{Options{Drills: []string{"pause-all", "bridge"}, Times: 2}, []string{"pause-all", "bridge", "pause-all", "bridge"}},
	}
	for _, tt := range tests {
		p, err := newPlan(tt.opts, seeded.Rand(t, 1, 0), allAvailable)
		if err != nil {
			t.Fatalf("%+v: %v", tt.opts, err)
		}
		if got := plannedDrills(p); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: planned %v, want %v", tt.opts, got, tt.want)
		}
	}
}

func TestRandomPlanIsDeterminedBySeed(t *testing.T) {
	random := func(seed uint64) []string {
		p, err := newPlan(Options{Profile: "long", Duration: time.Hour}, seeded.Rand(t, seed, 0), allAvailable)
		if err != nil {
			t.Fatal(err)
		}
		return plannedDrills(p)
	}
	if a, b := random(1), random(1); !slices.Equal(a, b) {
		t.Errorf("the same seed gave different plans: %v and %v", a, b)
	}
	if a, b := random(1), random(2); slices.Equal(a, b) {
		t.Errorf("different seeds gave the same plan: %v", a)
	}
	p, err := newPlan(Options{Profile: "long", Duration: -time.Second}, seeded.Rand(t, 1, 0), allAvailable)
	if err != nil {
		t.Fatal(err)
	}
	if got := plannedDrills(p); len(got) > 0 {
		t.Errorf("planned %v after the duration elapsed, want none", got)
	}
}

func TestPlanSkipsWithAReason(t *testing.T) {
	p, err := newPlan(Options{Profile: "standard"}, seeded.Rand(t, 1, 0), func(d *Drill) string {
		if d.Name == "bridge" {
			return "no links"
		}
		return ""
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(p.skipped) != 1 || p.skipped["bridge"] != "no links" {
		t.Errorf("skipped %v, want only bridge with the reason \"no links\"", p.skipped)
	}
	want := slices.DeleteFunc(slices.Clone(Catalogue), func(d *Drill) bool { return d.Copies || d.Name == "bridge" })
	if got := plannedDrills(p); slices.Contains(got, "bridge") || len(got) != len(want) {
		t.Errorf("planned %d drills, want %d without bridge: %v", len(got), len(want), got)
	}
	_, err = newPlan(Options{Drills: []string{"bridge"}}, seeded.Rand(t, 1, 0), func(*Drill) string { return "no links" })
	if err == nil || !strings.Contains(err.Error(), "bridge (no links)") {
		t.Errorf("plan of only unavailable drills: error %v, want \"bridge (no links)\"", err)
	}
}

func TestPlanRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{{Profile: "smok"}, {Drills: []string{"leader-kil"}}, {}} {
		if _, err := newPlan(o, seeded.Rand(t, 1, 0), allAvailable); err == nil {
			t.Errorf("newPlan(%+v) succeeded, want an error", o)
		}
	}
}

// reconnect-storm is unavailable if the open file limit is too low.
func TestReconnectStormRequiresEnoughOpenFiles(t *testing.T) {
	storm, can := Named("reconnect-storm"), func(env.Kind) string { return "" }
	for files, want := range map[uint64]string{0: "", 20_000: "", 4096: "need about 7000 open files, but the limit is 4096"} {
		if why := storm.missing(can, files); !strings.Contains(why, want) || (want == "" && why != "") {
			t.Errorf("open file limit %d: reason %q, want %q", files, why, want)
		}
	}
	if why := Named("leader-kill").missing(can, 100); why != "" {
		t.Errorf("leader-kill with a low open file limit: reason %q, want none", why)
	}
}
