package replica

import (
	"net"
	"testing"
	"time"

	"nsqraft/lookupd/internal/peerpb"
)

func TestFollowersDialANewMemberBeforeAnElection(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		ln, err := c.net.Listen("n9:4162")
		if err != nil {
			t.Fatal(err)
		}
		if err := c.leader().membership.acceptJoin(t.Context(), &peerpb.JoinRequest{Node: "n9", Instance: "0123456789abcdef", Address: "n9:4162"}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(2*clusterCheckInterval, func() { ln.Close() })
		callers := make(map[string]bool)
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
			callers[host] = true
			conn.Close()
		}
		if len(callers) != 3 {
			t.Errorf("dialed by %v, want all three members", callers)
		}
	})
}
