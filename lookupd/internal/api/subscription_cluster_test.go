package api_test

import (
	"bufio"
	"io"
	"net/http"
	"testing"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestRestartedMemberServesSubscribersBeforeItIsReady(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Leader()
		if _, err := n.Submit(t.Context(), fsm.CreateChannel("t", "b")).Wait(); err != nil {
			t.Fatal(err)
		}
		for _, id := range c.IDs {
			c.Kill(id)
		}
		c.Start(n.ID)
		n = c.Members[n.ID]
		ln, err := c.Net.Listen("api:4161")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: n.API}
		go server.Serve(ln)
		defer server.Close()
		conn, err := c.Net.Dial(t.Context(), "nsqd", "api:4161")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		io.WriteString(conn, "GET /subscription HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: nsq-subscription/1\r\n\r\n")
		in := bufio.NewReader(conn)
		if resp, err := http.ReadResponse(in, nil); err != nil || resp.Header.Get("X-Nsq-Starting") != "true" {
			t.Fatalf("upgrade: %v, %v; want X-Nsq-Starting: true", resp, err)
		}
		s := testkit.NewSubscription(t, conn, in)
		s.Send(`{"add":["t"]}`)
		s.Want(`"requested":true,"topic":{"name":"t","exists":true,"channels":[{"name":"b"`, `"ack":true`)
		n.API.WantHosts("t", "503")
		s.Want(api.ErrBecameReady.Error())
	})
}
