package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
)

func peerJSON(i int) string {
	p := testkit.Producer(i)
	return fmt.Sprintf(`{"remote_address":"10.0.0.1:5000","hostname":%q,"broadcast_address":%q,"tcp_port":4150,"http_port":4151,"version":"1.3.0","topology_zone":"","topology_region":""`,
		p.Hostname, p.BroadcastAddress)
}

// The expected responses are those of upstream nsqlookupd. After fill, the index is 9.
func TestReadRoutesReturnExactResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := peerJSON(0), peerJSON(1), peerJSON(2)
		tests := []struct {
			request string
			status  int
			body    string
		}{
			{"GET /ping", 200, "OK"},
			{"GET /info", 200, `{"version":"` + version.Version + `"}`},
			{"GET /lookup?topic=t", 200, `{"channels":["b","c"],"producers":[` + a + `},` + b + `}]}`},
			{"GET /lookup?topic=t&topic=u&x=%20", 200, `{"channels":["b","c"],"producers":[` + a + `},` + b + `}]}`},
			{"GET /lookup?topic=%74", 200, `{"channels":["b","c"],"producers":[` + a + `},` + b + `}]}`},
			{"GET /lookup?topic=u", 200, `{"channels":[],"producers":[` + a + `}]}`},
			{"GET /lookup?topic=empty", 200, `{"channels":[],"producers":[]}`},
			{"GET /lookup?topic=v", 200, `{"channels":["w"],"producers":[]}`},
			{"GET /lookup?topic=nope", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
			{"GET /lookup?topic=*", 200, `{"channels":["b","c","w"],"producers":[` + a + `},` + b + `}]}`},
			{"GET /lookup?topic=", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
			{"GET /lookup?topic", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
			{"GET /lookup", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
			{"GET /lookup?Topic=t", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
			{"GET /lookup?topic=%zz", 400, testkit.ErrorBody("INVALID_REQUEST")},
			{"GET /lookup?topic=t;u", 400, testkit.ErrorBody("INVALID_REQUEST")},
			{"POST /lookup?topic=t", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED")},
			{"GET /topics", 200, `{"topics":["empty","t","u","v"]}`},
			{"GET /channels?topic=t", 200, `{"channels":["b","c"]}`},
			{"GET /channels?topic=u", 200, `{"channels":[]}`},
			{"GET /channels?topic=nope", 200, `{"channels":[]}`},
			{"GET /channels?topic=*", 200, `{"channels":["b","c","w"]}`},
			{"GET /channels", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
			{"GET /nodes", 200, `{"producers":[` + a + `,"tombstones":[false,false],"topics":["t","u"]},` +
				b + `,"tombstones":[false],"topics":["t"]},` + c + `,"tombstones":[],"topics":[]}]}`},
			{"GET /create_topic?topic=t", 404, testkit.ErrorBody("NOT_FOUND")},
			{"GET /livez", 200, "OK"},
			{"GET /readyz", 200, "[+]raft ok\n"},

			{"GET /lookup?topic=t&consistent=yes", 400, testkit.ErrorBody("INVALID_ARG_CONSISTENT")},
			{"GET /lookup?topic=u&consistent=true", 200, `{"channels":[],"producers":[` + a + `}]}`},
			{"GET /lookup?topic=u&consistent=1", 200, `{"channels":[],"producers":[` + a + `}]}`},
			{"GET /lookup?topic=u&consistent=false", 200, `{"channels":[],"producers":[` + a + `}]}`},
			{"GET /topics?max_stale=5", 400, testkit.ErrorBody("INVALID_ARG_MAX_STALE")},
			{"GET /topics?max_stale=-5s", 400, testkit.ErrorBody("INVALID_ARG_MAX_STALE")},
			{"GET /topics?max_stale=", 400, testkit.ErrorBody("INVALID_ARG_MAX_STALE")},
			{"GET /topics?max_stale=0s", 200, `{"topics":["empty","t","u","v"]}`},
			{"GET /topics?index=-1", 400, testkit.ErrorBody("INVALID_ARG_INDEX")},
			{"GET /topics?index=18446744073709551616", 400, testkit.ErrorBody("INVALID_ARG_INDEX")},
			{"GET /topics?index=1", 200, `{"topics":["empty","t","u","v"]}`},
			{"GET /topics?index=9&wait=0", 200, `{"topics":["empty","t","u","v"]}`},
			{"GET /topics?index=9&wait=5", 400, testkit.ErrorBody("INVALID_ARG_WAIT")},
			{"GET /topics?index=9&wait=-5s", 400, testkit.ErrorBody("INVALID_ARG_WAIT")},
		}
		reg := testkit.NewRegistry()
		fill(t, reg)
		_, h := newTestAPI(reg)
		for _, tt := range tests {
			// The second request gets the cached encoding.
			for range 2 {
				w := testkit.Request(h, tt.request)
				if w.Code != tt.status || w.Body.String() != tt.body {
					t.Errorf("%s:\n got %d %s\nwant %d %s", tt.request, w.Code, w.Body, tt.status, tt.body)
				}
				plain := slices.Contains([]string{"GET /ping", "GET /livez", "GET /readyz"}, tt.request)
				if got := w.Header().Get("X-Nsq-Content-Type"); (got == "nsq; version=1.0") == plain {
					t.Errorf("%s: X-Nsq-Content-Type is %q; want it to be set: %v", tt.request, got, !plain)
				}
			}
		}
		if log := reg.Log(); len(log) > 0 {
			t.Errorf("the reads created the log entries %q, want none", log)
		}
	})
}

func TestWriteRoutesValidateAndCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := strings.Repeat("n", 65)
		tests := []struct {
			request string
			status  int
			body    string
			log     []string
		}{
			{"POST /topic/create?topic=x", 200, "", []string{"create x"}},
			{"POST /topic/create?topic=t", 200, "", []string{"create t"}},
			{"POST /topic/create", 400, testkit.ErrorBody("MISSING_ARG_TOPIC"), nil},
			{"POST /topic/create?topic=", 400, testkit.ErrorBody("INVALID_ARG_TOPIC"), nil},
			{"POST /topic/create?topic=" + long, 400, testkit.ErrorBody("INVALID_ARG_TOPIC"), nil},
			{"POST /topic/create?topic=x%zz", 400, testkit.ErrorBody("INVALID_REQUEST"), nil},
			{"GET /topic/create?topic=x", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED"), nil},
			{"POST /topic/delete?topic=t", 200, "", []string{"delete t"}},
			{"POST /topic/delete?topic=nope", 200, "", []string{"delete nope"}},
			{"POST /topic/delete?topic=*", 400, testkit.ErrorBody("INVALID_ARG_TOPIC"), nil},
			{"POST /topic/delete", 400, testkit.ErrorBody("MISSING_ARG_TOPIC"), nil},
			{"POST /topic/tombstone?topic=t&node=hosta:4151", 200, "", []string{"tombstone t hosta:4151"}},
			{"POST /topic/tombstone?topic=nope&node=x", 200, "", []string{"tombstone nope x"}},
			{"POST /topic/tombstone?topic=*&node=hosta:4151", 400, testkit.ErrorBody("INVALID_ARG_TOPIC"), nil},
			{"POST /topic/tombstone?topic=t", 400, testkit.ErrorBody("MISSING_ARG_NODE"), nil},
			{"POST /topic/tombstone?topic=t&node=%ff", 400, testkit.ErrorBody("INVALID_ARG_NODE"), nil},
			{"POST /topic/tombstone?topic=t&node=%0a", 400, testkit.ErrorBody("INVALID_ARG_NODE"), nil},
			{"POST /topic/tombstone?topic=t&node=" + strings.Repeat("x", maxNode+1), 400, testkit.ErrorBody("INVALID_ARG_NODE"), nil},
			{"POST /topic/tombstone?node=x", 400, testkit.ErrorBody("MISSING_ARG_TOPIC"), nil},
			{"POST /channel/create?topic=x&channel=y%23ephemeral", 200, "", []string{"create x/y#ephemeral"}},
			{"POST /channel/create?channel=y", 400, testkit.ErrorBody("MISSING_ARG_TOPIC"), nil},
			{"POST /channel/create?topic=*&channel=y", 400, testkit.ErrorBody("INVALID_ARG_TOPIC"), nil},
			{"POST /channel/create?topic=x", 400, testkit.ErrorBody("MISSING_ARG_CHANNEL"), nil},
			{"POST /channel/create?topic=x&channel=*", 400, testkit.ErrorBody("INVALID_ARG_CHANNEL"), nil},
			{"POST /channel/delete?topic=t&channel=c", 200, "", []string{"delete t/c"}},
			{"POST /channel/delete?topic=t&channel=nope", 404, testkit.ErrorBody("CHANNEL_NOT_FOUND"), []string{"delete t/nope"}},
			{"POST /channel/delete?topic=nope&channel=c", 404, testkit.ErrorBody("CHANNEL_NOT_FOUND"), []string{"delete nope/c"}},
			{"POST /channel/delete?topic=t&channel=*", 400, testkit.ErrorBody("INVALID_ARG_CHANNEL"), nil},
		}
		for _, tt := range tests {
			reg := testkit.NewRegistry()
			fill(t, reg)
			_, h := newTestAPI(reg)
			w := testkit.Request(h, tt.request)
			if w.Code != tt.status || w.Body.String() != tt.body {
				t.Errorf("%s:\n got %d %s\nwant %d %s", tt.request, w.Code, w.Body, tt.status, tt.body)
			}
			if got := reg.Log(); !slices.Equal(got, tt.log) {
				t.Errorf("%s: log entries are %q, want %q", tt.request, got, tt.log)
			}
		}
	})
}

func TestReadAfterAWriteIncludesItOnALaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		reg.Lag()
		for _, step := range []struct{ request, read, want string }{
			{"POST /channel/create?topic=t&channel=c", "GET /lookup?topic=t", `{"channels":["c"],"producers":[]}`},
			{"POST /channel/delete?topic=t&channel=c", "GET /lookup?topic=t", `{"channels":[],"producers":[]}`},
			{"POST /topic/delete?topic=t", "GET /topics", `{"topics":[]}`},
		} {
			reg.Lag()
			if w := testkit.Request(h, step.request); w.Code != 200 {
				t.Fatalf("%s: got %d %s, want 200", step.request, w.Code, w.Body)
			}
			if got := testkit.Request(h, step.read).Body.String(); got != step.want {
				t.Errorf("%s after %s: got %s, want %s", step.read, step.request, got, step.want)
			}
		}
	})
}

// The topic may be among the entries that the member lacks, unless the read was consistent.
func TestLaggingMemberDoesNotReportATopicAsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		fill(t, reg)
		_, h := newTestAPI(reg)
		testkit.WantResponse(t, testkit.Request(h, "GET /lookup?topic=new"), 404, "TOPIC_NOT_FOUND")

		reg.Set(func(f *testkit.Registry) { f.FarBehind = true })
		testkit.WantResponse(t, testkit.Request(h, "GET /lookup?topic=new"), 503, "NOT_READY")
		testkit.WantResponse(t, testkit.Request(h, "GET /lookup?topic=new&consistent=true"), 404, "TOPIC_NOT_FOUND")
		testkit.WantResponse(t, testkit.Request(h, "GET /lookup?topic=t"), 200, "hosta")
	})
}

func TestRegistryErrorsBecomeHTTPErrors(t *testing.T) {
	tests := []struct {
		request string
		fault   func(*testkit.Registry)
		status  int
		message string
		retry   string
	}{
		{"POST /topic/create?topic=x", func(f *testkit.Registry) { f.Err = replica.ErrUnavailable }, 503, "NO_LEADER", "1"},
		{"POST /topic/create?topic=x", func(f *testkit.Registry) { f.Err = replica.ErrUnknown }, 504, "UNKNOWN_OUTCOME", ""},
		{"POST /topic/create?topic=x", func(f *testkit.Registry) { f.Held = true }, 503, "NO_LEADER", "1"},
		{"POST /topic/create?topic=x", func(f *testkit.Registry) { f.Held, f.Sent = true, true }, 504, "UNKNOWN_OUTCOME", ""},
		{"POST /topic/create?topic=x", func(f *testkit.Registry) { f.Err = errors.New("secret") }, 500, "INTERNAL_ERROR", ""},
		{"GET /lookup?topic=t", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /lookup?topic=nope", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /topics", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /channels?topic=t", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /nodes", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /debug", func(f *testkit.Registry) { f.NotReady = true }, 503, "NOT_READY", "1"},
		{"GET /lookup?topic=t&consistent=true", func(f *testkit.Registry) { f.Err = replica.ErrUnavailable }, 503, "NO_QUORUM", "1"},
		{"GET /nodes?consistent=true", func(f *testkit.Registry) { f.Err = replica.ErrNotReady }, 503, "NOT_READY", "1"},
		{"GET /lookup?topic=t&max_stale=5s", func(f *testkit.Registry) { f.Fresh.Stale = 5*time.Second + 1 }, 503, "TOO_STALE", "1"},
		{"GET /lookup?topic=t&max_stale=5s", func(f *testkit.Registry) { f.Fresh.Stale = -1 }, 503, "TOO_STALE", "1"},
		{"GET /nodes?max_stale=0s", func(f *testkit.Registry) { f.Fresh.Stale = 1 }, 503, "TOO_STALE", "1"},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			fill(t, reg)
			reg.Set(tt.fault)
			_, h := newTestAPI(reg)
			start := time.Now()
			w := testkit.Request(h, tt.request)
			if w.Code != tt.status || w.Body.String() != testkit.ErrorBody(tt.message) || w.Header().Get("Retry-After") != tt.retry {
				t.Errorf("%s: got %d %s, Retry-After %q, want %d %s, %q", tt.request, w.Code, w.Body, w.Header().Get("Retry-After"), tt.status, tt.message, tt.retry)
			}
			if took := time.Since(start); took > minMutationTimeout {
				t.Errorf("%s: took %v, want at most %v", tt.request, took, minMutationTimeout)
			}
		})
	}
}

func TestHeadersReportIndexLeaderAndStaleness(t *testing.T) {
	tests := []struct {
		request string
		fresh   replica.Freshness
		want    string // index, known, contact, stale
	}{
		{"GET /lookup?topic=t", replica.Freshness{LeaderKnown: true, LastContact: 0, Stale: 0}, "9 true 0 0"},
		{"GET /lookup?topic=t", replica.Freshness{LeaderKnown: true, LastContact: 1, Stale: 1500 * time.Microsecond}, "9 true 1 2"},
		{"GET /lookup?topic=nope", replica.Freshness{LeaderKnown: false, LastContact: time.Hour, Stale: time.Hour}, "9 false 3600000 3600000"},
		{"GET /topics", replica.Freshness{LeaderKnown: false, LastContact: -1, Stale: -1}, "9 false -1 -1"},
		{"GET /channels?topic=t", replica.Freshness{LeaderKnown: true, LastContact: 0, Stale: 0}, "9 true 0 0"},
		{"GET /nodes?max_stale=1s", replica.Freshness{LeaderKnown: true, LastContact: time.Second, Stale: 2 * time.Second}, "9 true 1000 2000"},
		{"GET /debug", replica.Freshness{LeaderKnown: true, LastContact: 0, Stale: 0}, "9 true 0 0"},
		// A linearizable read is as fresh as its start, regardless of the member's staleness.
		{"GET /lookup?topic=t&consistent=1&max_stale=1s", replica.Freshness{LeaderKnown: false, LastContact: -1, Stale: -1}, "9 false -1 0"},
		{"GET /topics?index=9&wait=1s&consistent=1", replica.Freshness{LeaderKnown: true, LastContact: 5 * time.Second, Stale: 5 * time.Second}, "9 true 5000 1000"},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			fill(t, reg)
			reg.Fresh = tt.fresh
			_, h := newTestAPI(reg)
			header := testkit.Request(h, tt.request).Header()
			got := strings.Join([]string{header.Get("X-Nsq-Index"), header.Get("X-Nsq-Known-Leader"), header.Get("X-Nsq-Last-Contact"), header.Get("X-Nsq-Stale-Ms")}, " ")
			if got != tt.want {
				t.Errorf("%s with %+v: got %s, want %s", tt.request, tt.fresh, got, tt.want)
			}
		})
	}
}

// Freshness is computed once per millisecond. In between, the age of the cached result is added to it.
func TestCachedFreshnessNeverUnderstatesStaleness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		reg.Fresh = replica.Freshness{LeaderKnown: true, LastContact: 2 * time.Millisecond, Stale: 5 * time.Millisecond}
		_, h := newTestAPI(reg)
		want := func(request, contact, stale string) {
			t.Helper()
			header := testkit.Request(h, request).Header()
			if header.Get("X-Nsq-Last-Contact") != contact || header.Get("X-Nsq-Stale-Ms") != stale {
				t.Errorf("after %s: got %s and %s, want %s and %s", request, header.Get("X-Nsq-Last-Contact"), header.Get("X-Nsq-Stale-Ms"), contact, stale)
			}
		}
		want("GET /topics", "2", "5")
		reg.Fresh = replica.Freshness{LeaderKnown: true, LastContact: 0, Stale: 0}
		time.Sleep(time.Millisecond / 2)
		want("GET /topics", "3", "6")
		want("GET /topics?max_stale=1ms", "0", "0")
		time.Sleep(time.Millisecond / 2)
		want("GET /topics", "0", "1")
		time.Sleep(time.Millisecond / 2)
		want("GET /topics", "0", "0")
	})
}

func TestTombstoneHidesAProducerForItsLifetime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		fill(t, reg)
		_, h := newTestAPI(reg)
		both := testkit.Request(h, "GET /lookup?topic=t").Body.String()
		want := func(request, body string) {
			t.Helper()
			if got := testkit.Request(h, request).Body.String(); got != body {
				t.Errorf("%s: got %s, want %s", request, got, body)
			}
		}
		testkit.Request(h, "POST /topic/tombstone?topic=t&node=hosta:4151")
		hidden := `{"channels":["b","c"],"producers":[` + peerJSON(1) + `}]}`
		want("GET /lookup?topic=t", hidden)
		want("GET /lookup?topic=u", `{"channels":[],"producers":[`+peerJSON(0)+`}]}`)
		nodes := func(tombstoned bool) string {
			return fmt.Sprintf(`{"producers":[%s,"tombstones":[%v,false],"topics":["t","u"]},%s,"tombstones":[false],"topics":["t"]},%s,"tombstones":[],"topics":[]}]}`,
				peerJSON(0), tombstoned, peerJSON(1), peerJSON(2))
		}
		want("GET /nodes", nodes(true))
		time.Sleep(45*time.Second - 1)
		want("GET /lookup?topic=t", hidden)
		want("GET /nodes", nodes(true))
		time.Sleep(time.Nanosecond)
		want("GET /lookup?topic=t", both)
		want("GET /nodes", nodes(false))
	})
}

func TestInactiveProducersAreHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		fill(t, reg)
		_, h := newTestAPI(reg)
		before := testkit.Request(h, "GET /nodes").Body.String()
		reg.Apply(t, fsm.SetActive(1, false))
		if got, want := testkit.Request(h, "GET /lookup?topic=t").Body.String(), `{"channels":["b","c"],"producers":[`+peerJSON(1)+`}]}`; got != want {
			t.Errorf("/lookup: got %s, want %s", got, want)
		}
		if got, want := testkit.Request(h, "GET /nodes").Body.String(), `{"producers":[`+peerJSON(1)+`,"tombstones":[false],"topics":["t"]},`+peerJSON(2)+`,"tombstones":[],"topics":[]}]}`; got != want {
			t.Errorf("/nodes: got %s, want %s", got, want)
		}
		reg.Apply(t, fsm.SetActive(1, true))
		if got := testkit.Request(h, "GET /nodes").Body.String(); got != before {
			t.Errorf("/nodes: got %s, want %s", got, before)
		}
	})
}

func TestBlockingQueryWaitsForARelevantChange(t *testing.T) {
	tests := []struct {
		name, request string
		change        func(*testing.T, *testkit.Registry)
		after         time.Duration
		contains      string
	}{
		{"change of the topic", "/lookup?topic=t&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateChannel("t", "new")) }, time.Second, `"new"`},
		{"change of another topic", "/lookup?topic=t&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateChannel("u", "new")) }, defaultWait, `"b","c"`},
		{"no change", "/lookup?topic=t&index=9&wait=2m", nil, 2 * time.Minute, `"b","c"`},
		{"wait above the maximum", "/lookup?topic=t&index=9&wait=20m", nil, maxWait, `"b","c"`},
		{"new topic", "/lookup?topic=new&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateTopic("new")) }, time.Second, `"channels":[]`},
		{"another new topic", "/lookup?topic=new&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateTopic("other")) }, defaultWait, "TOPIC_NOT_FOUND"},
		{"topic deleted", "/lookup?topic=t&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.DeleteTopic("t")) }, time.Second, "TOPIC_NOT_FOUND"},
		{"channels", "/channels?topic=t&index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateChannel("t", "new")) }, time.Second, `"new"`},
		{"topics", "/topics?index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateTopic("new")) }, time.Second, `"new"`},
		{"topics, channel created", "/topics?index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.CreateChannel("t", "new")) }, defaultWait, `"t"`},
		{"nodes", "/nodes?index=9", func(t *testing.T, f *testkit.Registry) { f.Apply(t, fsm.Register(3, "new", "")) }, time.Second, `"new"`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reg := testkit.NewRegistry()
				fill(t, reg)
				_, h := newTestAPI(reg)
				start := time.Now()
				if tt.change != nil {
					go func() {
						time.Sleep(time.Second)
						tt.change(t, reg)
					}()
				}
				w := testkit.Request(h, "GET "+tt.request)
				if took := time.Since(start); took != tt.after || !strings.Contains(w.Body.String(), tt.contains) {
					t.Errorf("after %v: %s, want %s after %v", took, w.Body, tt.contains, tt.after)
				}
			})
		})
	}
}

// The expiry of a tombstone is a change without a log entry.
func TestBlockingQueryReturnsWhenATombstoneExpires(t *testing.T) {
	for _, request := range []string{"GET /lookup?topic=t&index=10&wait=5m", "GET /nodes?index=10&wait=5m"} {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			fill(t, reg)
			_, h := newTestAPI(reg)
			reg.Apply(t, fsm.SetTombstone("t", "hosta:4151"))
			start := time.Now()
			w := testkit.Request(h, request)
			if took := time.Since(start); took != 45*time.Second || !strings.Contains(w.Body.String(), "hosta") || strings.Contains(w.Body.String(), "true") {
				t.Errorf("%s: after %v: %s; want hosta without a tombstone after 45s", request, took, w.Body)
			}
		})
	}
}

func TestBlockingQueryReturnsOnDisconnectOverloadAndShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		fill(t, reg)
		a, h := newTestAPI(reg)
		stopping, stop := context.WithCancel(context.Background())
		a.stopping = stopping
		answered := make(chan *httptest.ResponseRecorder)
		wait := func(ctx context.Context) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", "/lookup?topic=t&index=9", nil).WithContext(ctx))
			answered <- w
		}

		ctx, leave := context.WithCancel(context.Background())
		go wait(ctx)
		time.Sleep(time.Second)
		leave()
		start := time.Now()
		<-answered
		if time.Since(start) != 0 {
			t.Errorf("the query returned %v after the client disconnected, want 0s", time.Since(start))
		}

		a.waiting.Store(maxWaiting)
		start = time.Now()
		go wait(context.Background())
		if w := <-answered; w.Code != 200 || time.Since(start) != 0 {
			t.Errorf("above the limit of blocking queries: status %d after %v, want 200 after 0s", w.Code, time.Since(start))
		}
		if got := a.waiting.Load(); got != maxWaiting {
			t.Errorf("%d blocking queries, want %d", got, maxWaiting)
		}
		a.waiting.Store(0)

		go wait(context.Background())
		time.Sleep(time.Second)
		stop()
		if w := <-answered; w.Code != 200 {
			t.Errorf("at shutdown: status %d, want 200", w.Code)
		}
	})
}

func TestReadyzListsEachCheck(t *testing.T) {
	a, h := newTestAPI(testkit.NewRegistry())
	a.member = fakeMember{checks: []replica.Check{{Name: "raft"}, {Name: "leader", Err: errors.New("none known")}, {Name: "applied"}}}
	w := testkit.Request(h, "GET /readyz")
	if want := "[+]raft ok\n[-]leader failed: none known\n[+]applied ok\n"; w.Code != 503 || w.Body.String() != want {
		t.Errorf("got %d %q, want 503 %q", w.Code, w.Body, want)
	}
	if w := testkit.Request(h, "GET /livez"); w.Code != 200 {
		t.Errorf("/livez: got %d, want 200", w.Code)
	}
	a.member, a.full = fakeMember{checks: []replica.Check{{Name: "raft"}}}, func() bool { return true }
	if w := testkit.Request(h, "GET /readyz"); w.Code != 200 || !strings.Contains(w.Body.String(), "--max-connections") {
		t.Errorf("at the connection limit: got %d %q, want 200 with a warning about --max-connections", w.Code, w.Body)
	}
}

func TestPprofRoutesRespond(t *testing.T) {
	_, h := newTestAPI(testkit.NewRegistry())
	for _, request := range []string{
		"GET /debug/pprof", "GET /debug/pprof/cmdline", "GET /debug/pprof/symbol", "POST /debug/pprof/symbol",
		"GET /debug/pprof/heap", "GET /debug/pprof/goroutine", "GET /debug/pprof/block", "GET /debug/pprof/threadcreate",
	} {
		if w := testkit.Request(h, request); w.Code != 200 || w.Body.Len() == 0 {
			t.Errorf("%s: got %d with %d bytes, want 200 with a body", request, w.Code, w.Body.Len())
		}
	}
}

func TestClusterRoutesAreTimed(t *testing.T) {
	a, h := newTestAPI(testkit.NewRegistry())
	a.member = fakeMember{transferErr: replica.Conflict("NOT_LEADER")}
	if w := testkit.Request(h, "POST /cluster/transfer"); w.Code != 409 || w.Body.String() != testkit.ErrorBody("NOT_LEADER") {
		t.Errorf("got %d %s, want 409 NOT_LEADER", w.Code, w.Body)
	}
	if got := testkit.Request(h, "GET /metrics").Body.String(); !strings.Contains(got, `nsqlookupd_http_request_duration_seconds_count{code="409",method="POST",route="/cluster/transfer"} 1`) {
		t.Errorf("/metrics returned %s, want one timed request to /cluster/transfer", got)
	}
}

func TestUnusedRequestBodyIsIgnoredUpToALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, h := newTestAPI(testkit.NewRegistry())
		network := nsqtest.NewNetwork()
		ln, err := network.Listen("n1:4161")
		if err != nil {
			t.Fatal(err)
		}
		srv := &http.Server{Handler: h}
		var serving sync.WaitGroup
		serving.Go(func() { srv.Serve(ln) })
		defer serving.Wait()
		defer srv.Close()
		defer time.Sleep(time.Minute) // the server delays the close of a connection with unread input
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			return network.Dial(ctx, "client", address)
		}
		client := &http.Client{Transport: &http.Transport{DialContext: dial}}
		for size, want := range map[int]int{2: 200, httpapi.MaxIgnoredBody + 1: 413} {
			resp, err := client.Post("http://n1:4161/topic/create?topic=t", "text/plain", strings.NewReader(strings.Repeat("x", size)))
			if err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("body of %d bytes: got %d, want %d", size, resp.StatusCode, want)
			}
		}
	})
}

func TestMetricsReportTheRegistryRequestsAndRaft(t *testing.T) {
	reg := testkit.NewRegistry()
	fill(t, reg)
	a, h := newTestAPI(reg)
	a.metrics.CountRegistration(0, replica.ErrUnavailable)
	a.metrics.Raft().Fsync.Observe(0.001)
	for _, request := range []string{"GET /lookup?topic=t", "GET /lookup?topic=nope", "GET /lookup", "GET /nodes?index=0"} {
		testkit.Request(h, request)
	}
	got := testkit.Request(h, "GET /metrics").Body.String()
	for _, want := range []string{
		"nsqlookupd_topics 4", "nsqlookupd_channels 3", "nsqlookupd_producers 3", "nsqlookupd_tombstones 0", "nsqlookupd_sessions 0",
		`nsqlookupd_registrations_total{result="unavailable"} 1`, `nsqlookupd_registrations_total{result="ok"} 0`,
		`nsqlookupd_lookups_total{result="ok"} 1`, `nsqlookupd_lookups_total{result="not_found"} 1`, `nsqlookupd_lookups_total{result="bad_request"} 1`,
		`nsqlookupd_http_request_duration_seconds_count{code="200",method="GET",route="/lookup"} 1`,
		`nsqlookupd_http_request_duration_seconds_count{code="404",method="GET",route="/lookup"} 1`,
		"nsqlookupd_data_path_bytes 10", "nsqlookupd_disk_free_bytes 20", "nsqlookupd_raft_has_leader 1", "nsqlookupd_raft_is_leader 0", "nsqlookupd_raft_term 3", `nsqlookupd_raft_follower_lag_entries{peer="n2"} 7`,
		"nsqlookupd_raft_last_contact_seconds -1", "nsqlookupd_raft_leader_changes_total 0", "nsqlookupd_raft_commit_index 0",
		"nsqlookupd_raft_applied_index 0", "nsqlookupd_raft_last_log_index 0", "nsqlookupd_raft_voters 0", "nsqlookupd_raft_failure_tolerance 0",
		"nsqlookupd_raft_fsync_duration_seconds_count 1", "nsqlookupd_raft_apply_duration_seconds_count 0", "nsqlookupd_raft_snapshot_duration_seconds_count 0",
		`nsqlookupd_peer_link_broken{kind="stalled",peer="n2"} 1`, `nsqlookupd_peer_link_broken{kind="unreachable",peer="n2"} 0`, `nsqlookupd_peer_link_broken{kind="stalled",peer="n3"} 0`,
		`nsqlookupd_build_info{goversion="go`, "go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(got, "\n"+want) {
			t.Errorf("/metrics lacks %s", want)
		}
	}
	if strings.Contains(got, `route="/nodes"`) {
		t.Error("/metrics has a duration for /nodes, want none for a blocking query")
	}
	if t.Failed() {
		t.Log(got)
	}
}

func TestMembershipChangeWithAnUnknownOutcomeIsReported(t *testing.T) {
	if err := memberError(replica.ErrUnknown, "INVALID"); err != errUnknownOutcome {
		t.Errorf("the error is %v, want %v", err, errUnknownOutcome)
	}
}
