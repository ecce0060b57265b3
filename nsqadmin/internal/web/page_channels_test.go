package web

import (
	"encoding/csv"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/nsqadmin/internal/auth"
)

var rowKey = regexp.MustCompile(`<tr data-key="([^"]+)"`)

// rows returns the keys of the table rows of a page.
func (s *site) rows(path string) (keys []string) {
	s.t.Helper()
	for _, m := range rowKey.FindAllStringSubmatch(s.main(path), -1) {
		keys = append(keys, m[1])
	}
	return keys
}

// delayedFake has two nsqds that measure delays, and an upstream nsqd. The comments give the delays.
func delayedFake() *fake {
	f := healthyFake()
	measuring, upstream, all := f.v.Nodes[:2], f.v.Nodes[2:], f.v.Nodes
	f.v.Topics = nil
	for _, n := range all {
		n.Stats.Topics, n.Topics = nil, nil
	}
	for _, n := range measuring {
		n.Stats.Refusals = new(progress.Refusals)
	}
	delayed := func(d time.Duration) *progress.Channel { return &progress.Channel{Delay: d.Seconds()} }
	busy := map[string][2]int64{"c": {5, 1}}
	addTopic(f.v, "current", measuring, busy) // 0
	late := addTopic(f.v, "late", measuring, map[string][2]int64{"c": {5, 1}, "d": {5, 1}})
	late.Channels[0].Nodes[0].Stats.Progress = delayed(time.Minute)
	late.Channels[0].Nodes[1].Stats.Progress = delayed(6 * time.Hour)
	late.Channels[1].Nodes[0].Stats.Progress = delayed(90 * time.Second)
	addTopic(f.v, "mixed", all, busy)                                                                   // unknown
	addTopic(f.v, "mixed.late", all, busy).Channels[0].Nodes[0].Stats.Progress = delayed(2 * time.Hour) // a lower bound
	addTopic(f.v, "unread", measuring, nil).Nodes[0].Stats.Progress = &progress.Queue{OldestAge: 30}
	addTopic(f.v, "upstream", upstream, busy) // unknown
	return f
}

func TestUnknownDelayIsNotShownAsZero(t *testing.T) {
	s := newSite(t, delayedFake(), "")
	for topic, want := range map[string]string{"current": "0 s", "late": "6h", "mixed": "–", "mixed.late": "≥ 2h", "upstream": "–"} {
		s.get("/topics/"+topic).want(t, 200, "Delay "+want+" Published")
		s.get("/topics/"+topic+"/c").want(t, 200, "Delay "+want+" Size")
		for _, list := range []string{"/channels?q=/^" + topic + "/c/", "/topics?q=/^" + topic + "$/"} {
			if !strings.Contains(s.main(list), `<td class="n">`+want+`</td>`) || (want != "0 s" && strings.Contains(s.main(list), ">0 s<")) {
				t.Errorf("%s does not show the delay %s", list, want)
			}
		}
	}
	records, err := csv.NewReader(strings.NewReader(s.get("/topics?format=csv").body)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	var exported []string
	for _, r := range records {
		exported = append(exported, r[len(r)-1])
	}
	if want := []string{"delay_seconds", "0", "21600", "", "7200", "30", ""}; !slices.Equal(exported, want) {
		t.Errorf("the export has the delays %q, want %q", exported, want)
	}
}

func TestListsSortByDelayWithUnknownDelaysLast(t *testing.T) {
	s := newSite(t, delayedFake(), "")
	for path, want := range map[string]string{
		"/channels?sort=-delay":   "late/c mixed.late/c late/d current/c mixed/c upstream/c",
		"/topics?sort=-delay":     "late mixed.late unread current mixed upstream",
		"/topics/late?sort=delay": "d c 10.0.0.1:4151 10.0.0.2:4151",
	} {
		if got := strings.Join(s.rows(path), " "); got != want {
			t.Errorf("%s lists %s, want %s", path, got, want)
		}
	}
}

func TestChannelListFiltersSortsAndPages(t *testing.T) {
	s := newSite(t, bigFake(10000, 10), "/admin")
	s.role = auth.Viewer
	got := s.get("/channels")
	got.want(t, 200, "Channels 20,000", "All 20,000", "No consumer 2,000")
	if len(got.body) > 128<<10 {
		t.Errorf("the page has %d bytes, want at most 128 KiB", len(got.body))
	}
	for path, want := range map[string]struct {
		rows        int
		first, last string
	}{
		"/channels":                          {rowsPerPage, "topic.00000/a", "topic.00049/b"},
		"/channels?page=9999":                {rowsPerPage, "topic.09950/a", "topic.09999/b"},
		"/channels?sort=-name":               {rowsPerPage, "topic.09999/b", "topic.09950/a"},
		"/channels?sort=-depth":              {rowsPerPage, "topic.01699/a", "topic.08480/a"},
		"/channels?q=TOPIC.0012":             {20, "topic.00120/a", "topic.00129/b"},
		"/channels?q=00120/b":                {1, "topic.00120/b", "topic.00120/b"},
		"/channels?q=/0012./a/&f=noconsumer": {2, "topic.00120/a", "topic.00125/a"},
		"/channels?q=topic.0100&f=backlog":   {9, "topic.01001/a", "topic.01009/a"},
	} {
		if rows := s.rows(path); len(rows) != want.rows || rows[0] != want.first || rows[len(rows)-1] != want.last {
			t.Errorf("%s lists %v, want %+v", path, rows, want)
		}
	}
	s.get("/channels?q=/(/").want(t, 200, "Invalid regular expression", "No channel matches the filter.")
	newSite(t, emptyFake(), "").get("/channels").want(t, 200, "No channel yet.")
}

func TestChannelListShowsTheEffectivePolicies(t *testing.T) {
	s := newSite(t, policiesFake(), "")
	if got, want := s.rows("/channels?sort=policy"), []string{"clicks/geo", "orders/billing"}; !slices.Equal(got[:2], want) {
		t.Errorf("sorted by policy, the list is %v, want it to start with %v", got, want)
	}
	for name, want := range map[string]int{"clicks/geo": 1, "clicks/totals": 0, "audit/archive": 0} {
		if got := strings.Count(s.main("/channels?q="+name), `aria-label="Policy `); got != want {
			t.Errorf("%s has %d policies, want %d", name, got, want)
		}
	}
}

func TestChannelsAndConsumersPrecedeTheCharts(t *testing.T) {
	s := newSite(t, policiesFake(), "")
	for path, table := range map[string]string{"/topics/orders": "Channels", "/topics/orders/billing": "Consumers"} {
		if before, _, ok := strings.Cut(s.main(path), "<figure"); !ok || !strings.Contains(before, `aria-label="`+table+`"`) {
			t.Errorf("%s does not have the table %s above its charts", path, table)
		}
	}
}
