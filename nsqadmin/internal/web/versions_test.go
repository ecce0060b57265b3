package web

import (
	"strings"
	"testing"
)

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
