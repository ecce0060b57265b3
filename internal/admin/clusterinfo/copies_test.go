package clusterinfo

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
)

const (
	discardedFromA = `{"messages":7,"primaries":["a:4151"]}`
	notFound       = `404 {"message":"TOPIC_NOT_FOUND"}`
)

func TestDiscardsReachCopiesFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		act     func(*Client, Targets) []Result
		lookupd string // its response
		want    string
	}{
		"delete topic": {func(c *Client, on Targets) []Result { return c.DeleteTopic(t.Context(), on, "t") }, "",
			"lookupd /topic/create, holder /copies/delete?topic=t, holder /topic/delete?topic=t, lookupd /topic/delete?topic=t, nsqd /topic/delete?topic=t"},
		"delete channel": {func(c *Client, on Targets) []Result { return c.DeleteChannel(t.Context(), on, "t", "c") }, "",
			"lookupd /topic/create, holder /copies/delete?channel=c&topic=t, holder /channel/delete?channel=c&topic=t, lookupd /channel/delete?channel=c&topic=t, nsqd /channel/delete?channel=c&topic=t"},
		"empty": {func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "c") }, "",
			"lookupd /topic/create, holder /copies/empty?channel=c&topic=t, holder /channel/empty?channel=c&topic=t, nsqd /channel/empty?channel=c&topic=t"},
		"denied deletion": {func(c *Client, on Targets) []Result { return c.DeleteTopic(t.Context(), on, "t") }, "403 {}",
			"lookupd /topic/create, lookupd /topic/delete?topic=t"},
		"denied emptying":        {func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "") }, "403 {}", "lookupd /topic/create"},
		"invalid topic":          {func(c *Client, on Targets) []Result { return c.DeleteTopic(t.Context(), on, "*") }, "", ""},
		"channel without a name": {func(c *Client, on Targets) []Result { return c.DeleteChannel(t.Context(), on, "t", "") }, "", ""},
	} {
		var mu sync.Mutex
		var got []string
		start := func(role, answer string) []string {
			return []string{serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				got = append(got, role+" "+r.URL.RequestURI())
				mu.Unlock()
				daemon{r.URL.Path: answer}.ServeHTTP(w, r)
			}))}
		}
		tt.act(newClient(t), Targets{Lookupds: start("lookupd", tt.lookupd), NSQDs: start("nsqd", ""), Holders: start("holder", discardedFromA)})
		if got := strings.Join(got, ", "); got != tt.want {
			t.Errorf("%s: the requests are\n%s\nwant\n%s", name, got, tt.want)
		}
	}
}

func TestDiscardsReportTheCopiesThatTheyMiss(t *testing.T) {
	const kept = `{"kept":[{"id":"A","owner":"a:4151","messages":9}]}`
	for name, tt := range map[string]struct {
		answer   string
		messages int64
		warning  string
		results  int
		fails    bool
	}{
		"the copy has the queue":   {discardedFromA, 7, "The absent nsqd a:4151 may restore the queue", 1, false},
		"the copy lacks the queue": {`{"primaries":[]}`, 0, "", 0, false},
		"the copy is not loaded":   {`{"unreached":["a:4151"]}`, 0, "cannot be reached now", 1, true},
		"the holder fails":         {"500 {}", 0, "cannot be reached now", 1, true},
	} {
		holder := serve(t, daemon{"/copies": kept, "/copies/delete": tt.answer, "/topic/delete": notFound})
		upstream := new(recorder)
		v := &View{Nodes: []*Node{
			{Address: holder, State: Up, Copies: &cluster.Copies{Kept: []cluster.Kept{{ID: "A", Owner: "a:4151", Connected: true}}}},
			{Address: serve(t, upstream), State: Up},
		}}
		c := newClient(t)
		holders := c.CopyHolders(t.Context(), v)
		p := c.PreviewCopies(t.Context(), v, holders, Discard{Topic: "t"})
		if warnings := strings.Join(p.Warnings, " "); p.Messages != tt.messages || !strings.Contains(warnings, tt.warning) || (tt.warning == "" && warnings != "") {
			t.Errorf("%s: the preview is %+v, want %d messages and the warning %q", name, p, tt.messages, tt.warning)
		}
		if results := c.DeleteTopic(t.Context(), Targets{Holders: holders}, "t"); len(results) != tt.results || (failures(results) != nil) != tt.fails {
			t.Errorf("%s: the results are %+v, want %d and failure %v", name, results, tt.results, tt.fails)
		}
		if got := upstream.requests(); got != "" {
			t.Errorf("%s: an upstream nsqd received %q", name, got)
		}
	}
}

func TestHoldersIncludeAFailoverThatHasEndedSinceTheView(t *testing.T) {
	for kept, want := range map[string]int{`{"kept":[{"id":"A","connected":true}]}`: 0, `{"kept":[]}`: 1} {
		holder := &Node{Address: serve(t, daemon{"/copies": kept}), State: Up, Copies: &cluster.Copies{Kept: []cluster.Kept{{ID: "A", Connected: true}}}}
		if got := newClient(t).CopyHolders(t.Context(), &View{Nodes: []*Node{holder}}); len(got) != want {
			t.Errorf("with %s, the holders are %v, want %d", kept, got, want)
		}
	}
}

func TestPreviewWarnsOfAbsentHoldersAndPrimaries(t *testing.T) {
	absent := func(address string) *Node { return &Node{Address: address, State: Down, GoneSince: time.Now()} }
	v := &View{
		Lookupds: []*Lookupd{{State: Up, Cluster: &Cluster{Kept: []cluster.Copy{{NSQD: "a:4151", Keeper: "b:4151"}}}}},
		Nodes:    []*Node{absent("a:4151"), absent("b:4151")},
	}
	got := newClient(t).PreviewCopies(t.Context(), v, nil, Discard{Topic: "t", Empty: true}).Warnings
	if len(got) != 2 || !strings.HasPrefix(got[0], "The copies on nsqd b:4151 cannot be reached") || !strings.Contains(got[1], "a:4151 and b:4151 may restore the messages") {
		t.Errorf("the warnings are %q, want one for the holder and one for both disks", got)
	}
}

func TestCopyErrorsAreTyped(t *testing.T) {
	nsqd := serve(t, daemon{"/copies/take": `507 {"message":"NO_SPACE"}`})
	if _, err := newClient(t).TakeCopies(t.Context(), nsqd, "A"); !errors.Is(err, ErrFailoverWaits) {
		t.Errorf("TakeCopies returned %v, want ErrFailoverWaits", err)
	}
}

func TestHandOverWarnings(t *testing.T) {
	node := func(address string, depth int64, limit policy.Policy, own *cluster.OwnCopies) *Node {
		c := &ChannelStats{Name: "c", Depth: depth, Policy: &policy.Status{Applied: &limit}, Progress: &progress.Channel{Queue: progress.Queue{Bytes: 100 * depth}}}
		return &Node{Address: address, State: Up, Copies: new(cluster.Copies), Stats: &NodeStats{Copies: own, Topics: []*TopicStats{{Name: "t", Channels: []*ChannelStats{c}}}}}
	}
	replicating := &cluster.OwnCopies{Keeper: "a", Complete: true}
	for name, tt := range map[string]struct {
		limit   policy.Policy
		replica *cluster.OwnCopies
		nsqds   int
		want    string
	}{
		"within the limit": {policy.Policy{MaxDepth: 1600, Overflow: policy.DropOldest}, replicating, 3, ""},
		"reject":           {policy.Policy{MaxDepth: 1000, Overflow: policy.Reject}, replicating, 3, ""},
		"max-depth":        {policy.Policy{MaxDepth: 1000, Overflow: policy.DropOldest}, replicating, 3, "t/c over the drop-oldest limit by about 600 messages"},
		"max-bytes":        {policy.Policy{MaxBytes: 120_000, Overflow: policy.DropOldest}, replicating, 3, "t/c over the drop-oldest limit by about 400 messages"},
		"--copies=1":       {policy.Policy{}, nil, 3, "one copy, because nsqd b runs with --copies=1"},
		"two nsqds":        {policy.Policy{}, replicating, 2, "one copy, because no other nsqd"},
	} {
		nodes := []*Node{node("a", 800, tt.limit, &cluster.OwnCopies{Keeper: "b"}), node("b", 800, tt.limit, tt.replica), node("c", 0, tt.limit, nil)}
		got := (&View{Nodes: nodes[:tt.nsqds]}).HandOverWarnings(nodes[0])
		if len(got) != min(1, len(tt.want)) || (len(got) == 1 && !strings.Contains(got[0], tt.want)) {
			t.Errorf("%s: the warnings are %q, want %q", name, got, tt.want)
		}
	}
}

func TestDeadLetterAuthWarning(t *testing.T) {
	for _, servers := range []string{`[]`, `["auth:4181"]`} {
		nsqd := serve(t, daemon{"/config/auth_http_addresses": servers})
		v := &View{Nodes: []*Node{{Address: nsqd, State: Up, Copies: new(cluster.Copies), Stats: &NodeStats{Copies: new(cluster.OwnCopies)}}}}
		got := []bool{
			newClient(t).DeadLetterAuthWarning(t.Context(), v, &policy.Policy{DeadLetterTopic: "dead"}) != "",
			newClient(t).DeadLetterAuthWarning(t.Context(), v, &policy.Policy{MaxDepth: 1}) != "",
		}
		if want := []bool{servers != `[]`, false}; !slices.Equal(got, want) {
			t.Errorf("auth servers %s: warnings with and without a dead-letter topic are %v, want %v", servers, got, want)
		}
	}
}
