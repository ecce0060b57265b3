package lookup

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

func TestPendingRegistrationIsListedButNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		client, _ := newTestLinks(t, network, many(1), "lookupd:4160")
		client.Open()
		want := func(committed bool, when string) {
			t.Helper()
			synctest.Wait()
			if !client.Listed() || client.Committed() != committed {
				t.Errorf("after %s: listed %v, committed %v; want true, %v", when, client.Listed(), client.Committed(), committed)
			}
		}
		begun := time.Now()
		c := lookupd.accept()
		c.hello()
		c.answer(strings.Replace(welcome, "{", `{"pending":true,`, 1))
		want(false, "IDENTIFY")
		for _, line := range []string{"REGISTER topic00000 c", "PING", "PING"} {
			c.expect(line)
			c.answer("PENDING")
			want(false, line)
		}
		c.acknowledge("PING")
		want(true, "the commit")
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the commit was noticed after %v, want at most 1s", took)
		}
	})
}

func TestRestartedMemberIsReconnectedWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		other := listenAs(t, network, "other:4160")
		client, _ := newTestLinks(t, network, new(fakeNSQD), "restarted:4160", "other:4160")
		client.Open()
		other.accept().welcome().acknowledge("PING")
		time.Sleep(10 * time.Second)
		restarted := listenAs(t, network, "restarted:4160")
		for range 3 {
			begun := time.Now()
			restarted.accept().conn.Close()
			if took := time.Since(begun); took > time.Second {
				t.Fatalf("reconnected after %v, want at most 1s", took)
			}
		}
	})
}

// Committed reports whether an nsqlookupd has committed this nsqd's registration. Unlike
// Listed, it does not count a pending one. It is true if no nsqlookupd is configured.
func (c *Client) Committed() bool {
	all := c.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).committed)
}
