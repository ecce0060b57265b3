package peernet

import (
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"nsqraft/internal/testing/nsqtest"
)

func TestExplainNamesTheRaftAddressAtATCPPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		here := openPort(t, network, "a", "", "a/1")
		defer here.Close()
		ln, err := network.Listen("b:4162")
		if err != nil {
			t.Fatal(err)
		}
		var server sync.WaitGroup
		defer server.Wait()
		defer ln.Close()
		server.Go(func() {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			server.Go(func() { io.Copy(io.Discard, conn) })
			io.WriteString(conn, "\x00\x00\x00\x0eE_BAD_PROTOCOL")
			synctest.Wait()
		})
		wantExplanation(t, here, "check that the address has the member's --raft-address port")
	})
}
