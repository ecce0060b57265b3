package lookup

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

// eventually is for simulated time.
var eventually = nsqtest.Poll{Timeout: 10 * time.Second, Interval: 5 * time.Millisecond}.Until

// registered returns the nsqds that an nsqlookupd lists, with their topics, or "" if there are none.
func registered(t *testing.T, lookupd *lookupdtest.Lookupd) string {
	t.Helper()
	resp, err := nsqtest.HTTPClient(t).Get("http://" + lookupd.HTTP + "/nodes")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var nodes struct {
		Producers []struct {
			BroadcastAddress string   `json:"broadcast_address"`
			Topics           []string `json:"topics"`
		} `json:"producers"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&nodes); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, p := range nodes.Producers {
		slices.Sort(p.Topics)
		names = append(names, p.BroadcastAddress+":"+strings.Join(p.Topics, ","))
	}
	return strings.Join(names, " ")
}

// An nsqd registers with two nsqraft nsqlookupds. The bubble fails if a goroutine outlives Close.
func TestRegistrationsFollowChangesAndRestarts(t *testing.T) {
	nsqtest.Simulate(t, func(t *testing.T) {
		a, b := lookupdtest.Start(t), lookupdtest.Start(t)
		has := &fakeNSQD{all: []Registration{{"t1", "c1"}, {"t2", ""}}}
		client, _ := newTestLinks(t, nil, has, a.TCP, b.TCP)
		client.Open()
		wantListed := func(want string, of ...*lookupdtest.Lookupd) {
			t.Helper()
			for _, lookupd := range of {
				eventually(t, fmt.Sprintf("%s lists %q", lookupd.HTTP, want), func() bool { return registered(t, lookupd) == want })
			}
		}
		wantListed("nsqd:t1,t2", a, b)
		// A topic may be registered before its channels.
		known, unknown := subscribe(client, "t1"), subscribe(client, "unknown")
		eventually(t, "the topic has channel c1", func() bool { return known.String() == "c1" })
		if got := <-unknown.released; got != "" {
			t.Errorf("an unknown topic has the channels %v, want none", got)
		}

		has.change(Registration{"t3", ""}, true)
		client.Notify("t3", "", true)
		has.change(Registration{"t1", ""}, false)
		client.Notify("t1", "", false)
		wantListed("nsqd:t2,t3", a, b)

		// One nsqlookupd restarts without its data.
		a.Close()
		has.change(Registration{"t4", ""}, true)
		client.Notify("t4", "", true)
		wantListed("nsqd:t2,t3,t4", b)
		a = lookupdtest.StartAt(t, a.TCP, a.HTTP)
		wantListed("nsqd:t2,t3,t4", a)

		client.SetAddresses([]string{a.TCP})
		wantListed("", b)
		client.Close()
		wantListed("", a)
	})
}

func TestThousandsOfRegistrationsAreReplayed(t *testing.T) {
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		has := many(3000)
		client, lines := newTestLinks(t, nil, has, lookupd.TCP)
		client.Open()
		last := has.all[len(has.all)-1].Topic
		eventually(t, "the last topic is registered", func() bool {
			resp, err := nsqtest.HTTPClient(t).Get("http://" + lookupd.HTTP + "/lookup?topic=" + last)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			return resp.StatusCode == http.StatusOK
		})
		client.Close()
		if strings.Contains(lines.String(), "ERROR") {
			t.Errorf("the log has an error:\n%s", lines)
		}
	})
}

// Close does not wait for a silent server, a closed port, an unreachable host or an unresolvable one.
func TestCloseInterruptsConnectionAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		silent := listenAs(t, network, "silent:4160")
		network.Cut("nsqd", "unreachable:4160")
		client, _ := newTestLinks(t, network, many(10), "silent:4160", "silent:1", "unreachable:4160", "host.invalid:4160")
		dial := client.Dial
		client.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == "host.invalid:4160" {
				return nil, &net.DNSError{Name: "host.invalid", Err: "no such host", IsNotFound: true}
			}
			return dial(ctx, addr)
		}
		client.Open()
		defer silent.accept().conn.Close()
		synctest.Wait()

		begun := time.Now()
		client.Close()
		if took := time.Since(begun); took > 0 {
			t.Errorf("Close took %v, want no delay", took)
		}
	})
}
