package web

import (
	"cmp"
	"strings"
	"testing"
)

func TestCompareVersions(t *testing.T) {
	ascending := []string{"", "1.2.1", "1.3.0-alpha", "1.3.0", "1.3.0+raft.0.9.0", "1.3.0+raft.0.10.0-rc.1", "1.3.0+raft.0.10.0", "1.9.0", "1.10.0"}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := compareVersions(a, b), cmp.Compare(i, j); got != want {
				t.Errorf("compareVersions(%q, %q) = %d, want %d", a, b, got, want)
			}
		}
	}
}

func TestNodesPageComparesVersionsNumerically(t *testing.T) {
	for _, tt := range []struct{ older, newer string }{{"1.3.0+raft.0.9.0", "1.3.0+raft.0.10.0"}, {"1.9.0", "1.10.0"}} {
		f := healthyFake()
		f.v.Nodes[0].Version, f.v.Nodes[1].Version, f.v.Nodes[2].Version = tt.newer, tt.older, "" // the last is unknown
		body := newSite(t, f, "").get("/nodes?sort=version").body
		body = strings.ReplaceAll(body, "&#43;", "+")
		const badge = ` <span class="badge warn">older</span>`
		older, newer := strings.Index(body, "<td>"+tt.older+badge), strings.Index(body, "<td>"+tt.newer+"</td>")
		if older < 0 || newer < 0 || strings.Count(body, badge) != 1 {
			t.Errorf("%s must be the only version marked as older than %s:\n%s", tt.older, tt.newer, body)
		} else if older > newer {
			t.Errorf("%s is sorted after %s", tt.older, tt.newer)
		}
	}
}
