package api

import "testing"

func TestNodesWithAnOlderVersionAreOutOfDate(t *testing.T) {
	for _, want := range []map[string]bool{
		{"1.2.1": true, "1.3.0": false},
		{"1.3.0": true, "1.3.0+raft.0.9.0": true, "1.3.0+raft.0.10.0": false},
		{"1.3.0+raft.0.9.0": false},
		{"": true},
	} {
		var nodes []*nodeJSON
		for version := range want {
			nodes = append(nodes, &nodeJSON{Version: version})
		}

		markOutOfDate(nodes)
		for _, n := range nodes {
			if n.OutOfDate != want[n.Version] {
				t.Errorf("out_of_date of %q is %t, want %v", n.Version, n.OutOfDate, want)
			}
		}
	}
}
