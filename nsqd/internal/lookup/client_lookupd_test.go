package lookup

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

var eventually = nsqtest.Poll{Timeout: 10 * time.Second, Interval: 5 * time.Millisecond}.Until

// registered returns the nsqds that an nsqlookupd lists, with their topics, or "" if there are none.
func registered(t *testing.T, httpAddr string) string {
	t.Helper()
	resp, err := http.Get("http://" + httpAddr + "/nodes")
	if err != nil {
		return ""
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

// An nsqd registers with two nsqraft nsqlookupds over real sockets.
func TestRegistrationsFollowChangesAndRestarts(t *testing.T) {
	defer http.DefaultClient.CloseIdleConnections()
	a, b := lookupdtest.Start(t), lookupdtest.Start(t)
	before := goleak.IgnoreCurrent()
	has := &fakeNSQD{all: []Registration{{"t1", "c1"}, {"t2", ""}}}
	l, _ := newTestLinks(t, nil, has, a.TCP, b.TCP)
	l.Open()
	wantListed := func(want string, of ...*lookupdtest.Lookupd) {
		t.Helper()
		for _, lookupd := range of {
			eventually(t, fmt.Sprintf("%s lists %q", lookupd.HTTP, want), func() bool { return registered(t, lookupd.HTTP) == want })
		}
	}
	wantListed("nsqd:t1,t2", a, b)
	// A topic may be registered before its channels.
	known, unknown := subscribe(l, "t1"), subscribe(l, "unknown")
	eventually(t, "the topic has channel c1", func() bool { return known.String() == "c1" })
	if got := <-unknown.released; got != "" {
		t.Errorf("an unknown topic has the channels %v, want none", got)
	}

	has.change(Registration{"t3", ""}, true)
	l.Notify("t3", "", true)
	has.change(Registration{"t1", ""}, false)
	l.Notify("t1", "", false)
	wantListed("nsqd:t2,t3", a, b)

	// One nsqlookupd restarts without its data.
	a.Close()
	has.change(Registration{"t4", ""}, true)
	l.Notify("t4", "", true)
	wantListed("nsqd:t2,t3,t4", b)
	a = lookupdtest.StartAt(t, a.TCP, a.HTTP)
	wantListed("nsqd:t2,t3,t4", a)

	l.SetAddresses([]string{a.TCP})
	wantListed("", b)
	l.Close()
	wantListed("", a)
	a.Close()
	b.Close()
	http.DefaultClient.CloseIdleConnections()
	goleak.VerifyNone(t, before)
}

func TestThousandsOfRegistrationsAreReplayed(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	has := many(3000)
	begun := time.Now()
	l, lines := newTestLinks(t, nil, has, lookupd.TCP)
	l.Open()
	last := has.all[len(has.all)-1].Topic
	eventually(t, "the last topic is registered", func() bool {
		resp, err := http.Get("http://" + lookupd.HTTP + "/lookup?topic=" + last)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	t.Logf("%d registrations in %v", len(has.all), time.Since(begun))
	l.Close()
	if strings.Contains(lines.String(), "ERROR") {
		t.Errorf("the log has an error:\n%s", lines)
	}
}

// Close does not wait for an unresolvable host, a closed port or a silent server.
func TestCloseInterruptsConnectionAttempts(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	before := goleak.IgnoreCurrent()
	l, _ := newTestLinks(t, nil, many(10), silent.Addr().String(), "127.0.0.1:1", "host.invalid:4160")
	l.Open()
	conn, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	begun := time.Now()
	l.Close()
	if took := time.Since(begun); took > time.Second {
		t.Errorf("Close took %v, want at most 1s", took)
	}
	goleak.VerifyNone(t, before)
}
