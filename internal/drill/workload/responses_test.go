package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/httpclient"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/seeded"
)

func TestSetOutcome(t *testing.T) {
	refused := fmt.Errorf("post: %w", &net.OpError{Op: "dial", Err: errors.New("connection refused")})
	tests := []struct {
		status int
		err    error
		want   history.Outcome
	}{
		{200, nil, history.Done},
		{404, nil, history.Done},
		{503, nil, history.Refused},
		{400, nil, history.Refused},
		{504, nil, history.Unknown},
		{500, nil, history.Unknown},
		{302, nil, history.Unknown},
		{0, refused, history.Refused},
		{0, &net.OpError{Op: "read", Err: errors.New("connection reset")}, history.Unknown},
		{0, context.DeadlineExceeded, history.Unknown},
		{200, errors.New("truncated body"), history.Unknown},
	}
	for _, tt := range tests {
		var r *httpclient.Response
		if tt.status > 0 {
			r = &httpclient.Response{Status: tt.status, Body: []byte("why\n")}
		}
		var op history.Op
		setOutcome(&op, r, tt.err)
		if op.Outcome != tt.want || op.Status != tt.status || (op.Error == "") != (op.Outcome == history.Done) {
			t.Errorf("status %d, error %v: %+v, want %s", tt.status, tt.err, op, tt.want)
		}
	}
}

func TestReadAnswer(t *testing.T) {
	header := func(index, stale, contact, leader string) http.Header {
		return http.Header{"X-Nsq-Index": {index}, "X-Nsq-Stale-Ms": {stale}, "X-Nsq-Last-Contact": {contact}, "X-Nsq-Known-Leader": {leader}}
	}
	const two = `{"channels":["d","c"],"producers":[{"broadcast_address":"b","tcp_port":2},{"broadcast_address":"a","tcp_port":1}]}`
	tests := []struct {
		name string
		r    httpclient.Response
		want *history.Answer // nil: an error
	}{
		{"upstream", httpclient.Response{Status: 200, Body: []byte(two)},
			&history.Answer{Known: true, Channels: []string{"c", "d"}, Producers: []string{"a:1", "b:2"}, StaleMS: -1, ContactMS: -1}},
		{"nsqraft", httpclient.Response{Status: 200, Header: header("7", "12", "-1", "true"), Body: []byte(`{"channels":[],"producers":[]}`)},
			&history.Answer{Known: true, Channels: []string{}, Index: 7, StaleMS: 12, ContactMS: -1, KnownLeader: true}},
		{"unknown topic", httpclient.Response{Status: 404, Header: header("7", "-1", "0", "false"), Body: []byte(`{"message":"TOPIC_NOT_FOUND"}`)},
			&history.Answer{Index: 7, StaleMS: -1}},
		{"no such path", httpclient.Response{Status: 404, Body: []byte(`{"message":"NOT_FOUND"}`)}, nil},
		{"404 from another server", httpclient.Response{Status: 404, Body: []byte(`<html>`)}, nil},
		{"null channel list", httpclient.Response{Status: 200, Body: []byte(`{"channels":null,"producers":[]}`)}, nil},
		{"truncated body", httpclient.Response{Status: 200, Body: []byte(two[:50])}, nil},
		{"invalid index", httpclient.Response{Status: 200, Header: header("-7", "1", "1", "true"), Body: []byte(two)}, nil},
		{"invalid age", httpclient.Response{Status: 200, Header: header("7", "", "1", "true"), Body: []byte(two)}, nil},
		{"invalid last contact", httpclient.Response{Status: 200, Header: header("7", "1", "soon", "true"), Body: []byte(two)}, nil},
		{"invalid known leader", httpclient.Response{Status: 200, Header: header("7", "1", "1", "n1"), Body: []byte(two)}, nil},
	}
	for _, tt := range tests {
		got, err := readAnswer(&tt.r)
		if (err == nil) != (tt.want != nil) || (err == nil && !reflect.DeepEqual(got, tt.want)) {
			t.Errorf("%s: %+v, %v; want %+v", tt.name, got, err, tt.want)
		}
	}
}

func TestMessageBodiesRevealCorruption(t *testing.T) {
	bodies := make(map[string]bool)
	for i := range 1000 {
		name := fmt.Sprintf("nsqd1a-%d", i)
		body := messageBody(name)
		if bodies[string(body)] || strings.Contains(string(body), "\n") || len(body) > len(name)+1+maxPadding {
			t.Fatalf("body %q, want a unique single line of limited length", body)
		}
		bodies[string(body)] = true
		if got, problem := messageName(body); got != name || problem != "" {
			t.Fatalf("messageName = %q, %q; want %q and no problem", got, problem, name)
		}
		for _, bad := range [][]byte{body[:len(body)-1], append(body[:len(body):len(body)], 'x'), append([]byte("x"), body...)} {
			if _, problem := messageName(bad); problem == "" {
				t.Fatalf("messageName accepted %q, a corrupted form of %q", bad, body)
			}
		}
	}
	if _, problem := messageName(nil); problem == "" {
		t.Error("messageName accepted an empty body")
	}
}

// All names are valid. The topics of an earlier generation are used only for lookups.
func TestTopicNamesAreValidAndRotate(t *testing.T) {
	var now time.Duration
	n := newNames(func() time.Duration { return now }, Prefix+"zzzzz-")
	rng := seeded.Rand(t, 1, 1)
	first := make(map[string]time.Duration)
	for ; now < time.Minute; now += 10 * time.Millisecond {
		topic := n.unique(rng)
		if begun, ok := first[topic]; ok && now-begun >= uniqueGeneration {
			t.Fatalf("%s is still used %v after its first use", topic, now-begun)
		} else if !ok {
			first[topic] = now
		}
		if looked := n.lookup(rng); !wire.ValidTopic(looked) || !wire.ValidTopic(topic) {
			t.Fatalf("topics %q and %q, want valid names", looked, topic)
		}
	}
	if got, want := len(n.all()), int(time.Minute/uniqueGeneration)*uniqueTopics; got != want {
		t.Errorf("%d topics were used, want %d", got, want)
	}
	n.stay(0)
	stays := 0
	for range 1000 {
		if n.lookup(rng) == n.stay(0) {
			stays++
		}
	}
	if stays < 50 {
		t.Errorf("%d of 1000 lookups are of a long-lived topic, want at least 50", stays)
	}
}

func TestProgressCoversRecentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(new(faultFreeEnv), newMemoryRecorder(), Options{})
		time.Sleep(20*time.Second + 500*time.Millisecond)
		add := func(at time.Duration, kind history.Kind, out history.Outcome) {
			w.record(history.Op{Kind: kind, Outcome: out, Call: at - 30*time.Millisecond, Return: at})
		}
		add(1*time.Second, history.Lookup, history.Done) // outside the window
		for i := range 50 {
			at := 15*time.Second + time.Duration(i)*100*time.Millisecond
			add(at, history.Lookup, history.Done)
			add(at, history.Lookup, history.Refused)
			add(at, history.Register, history.Done)
			add(at, history.Register, history.Unknown)
			add(at, history.Receive, history.Done)
			add(at, history.Receive, history.Done)
		}
		got := w.Progress()
		want := Progress{LookupsPerSecond: 10, RegistersPerSecond: 10, MessagesPerSecond: 20, LookupsFailed: 50, RegisterP99: 30 * time.Millisecond}
		if got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}
