package web

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"golang.org/x/net/html"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
)

func TestEveryPageIsWellFormedInEveryClusterState(t *testing.T) {
	checkVisits(t, pageVisit.sampled)
}

// A pageVisit is one combination for which all pages are requested.
type pageVisit struct {
	state string // key of fakes
	base  string
	role  auth.Role
}

// sampled reports whether 'make test' makes the visit. An admin sees the most elements, and a base path
// reveals the most faulty links.
func (v pageVisit) sampled() bool { return v.base != "" || v.state == "healthy" }

// checkVisits checks every page in each of the selected visits.
func checkVisits(t *testing.T, selected func(pageVisit) bool) {
	for state := range fakes {
		for _, v := range []pageVisit{{state, "", auth.Viewer}, {state, "", auth.Operator}, {state, "", auth.Admin}, {state, "/admin", auth.Admin}} {
			if selected(v) {
				v.check(t)
			}
		}
	}
}

func (v pageVisit) check(t *testing.T) {
	s := newSite(t, fakes[v.state](), v.base)
	s.role = v.role
	for _, path := range allPaths(s.fake) {
		got := s.get(path)
		for _, f := range htmlFaults(got.body, v.base) {
			t.Errorf("%s, role %d, %s%s: %s", v.state, s.role, v.base, path, f)
		}
		if n := strings.Count(got.body, "<h1"); n != 1 {
			t.Errorf("%s, role %d, %s: %d h1 headings, want 1", v.state, s.role, path, n)
		}
		if got.status != 200 && got.status != 404 && !(got.status == 403 && s.role < auth.Admin) && !(got.status == 503 && v.state == "empty") {
			t.Errorf("%s, role %d, %s: unexpected status %d", v.state, s.role, path, got.status)
		}
		if strings.Contains(got.body, "ZgotmplZ") || strings.Contains(got.body, "NaN") || strings.Contains(got.body, "&lt;nil") || strings.Contains(got.body, "%!") {
			t.Errorf("%s, role %d, %s shows a formatting error:\n%s", v.state, s.role, path, got.text())
		}
	}
	if len(s.executed) != 0 {
		t.Errorf("%s, role %d: a GET request executed an action", v.state, s.role)
	}
}

// Screen readers list tables and links by name, without their context.
func TestTablesAndLinksHaveUniqueAccessibleNames(t *testing.T) {
	s := newSite(t, hungFake(), "")
	for _, path := range allPaths(s.fake) {
		doc, err := html.Parse(strings.NewReader(s.get(path).body))
		if err != nil {
			t.Fatal(err)
		}
		leads := make(map[string]string) // from a link's name to its target
		for n := range doc.Descendants() {
			label, text := attribute(n, "aria-label"), ""
			if n.Data == "table" && label == "" {
				t.Errorf("%s has a table without a name", path)
			}
			within := func(above *html.Node) bool { return slices.Contains([]string{"nav", "th"}, above.Data) } // these provide their own context
			if n.Data != "a" || slices.ContainsFunc(slices.Collect(n.Ancestors()), within) {
				continue
			}
			for below := range n.Descendants() {
				if below.Type == html.TextNode {
					text += below.Data
				}
			}
			name, to := cmp.Or(label, strings.TrimSpace(text)), attribute(n, "href")
			if other, ok := leads[name]; ok && other != to {
				t.Errorf("%s has two links called %q, to %s and %s", path, name, other, to)
			}
			leads[name] = to
		}
	}
}

func attribute(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

func TestAssetsAreMinifiedAndCached(t *testing.T) {
	sum := 0
	s := newSite(t, healthyFake(), "")
	for name := range assets {
		got := s.get("/static/" + name + "?v=" + assetVersion())
		if got.status != 200 || !strings.Contains(got.header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s returns %d %v, want 200 and immutable", name, got.status, got.header)
		}
		if strings.Contains(got.body, "// ") || strings.Contains(got.body, "/*") || strings.Contains(got.body, "\n ") {
			t.Errorf("%s has comments or indentation", name)
		}
		sum += len(got.body)
	}
	if sum > 40<<10 {
		t.Errorf("%d bytes, want at most 40 KiB", sum)
	}
	if got := s.get("/static/app.css?v=old"); got.header.Get("Cache-Control") != "no-cache" {
		t.Errorf("another version has the headers %v, want no-cache", got.header)
	}
	s.cfg.StaticDir = t.TempDir()
	if err := os.WriteFile(filepath.Join(s.cfg.StaticDir, "app.css"), []byte("body {}"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := s.get("/static/app.css?v=" + assetVersion()); got.body != "body {}" || got.header.Get("Cache-Control") != "no-cache" {
		t.Errorf("a file from --dev-static-dir is %q with %v, want its content and no-cache", got.body, got.header)
	}
	for _, name := range []string{"pages.go", "app.js", "..%2Fapp.css"} {
		if got := s.get("/static/" + name); got.status != 404 {
			t.Errorf("%s: status %d, want 404", name, got.status)
		}
	}
}

func TestNamesFromDaemonsAreEscaped(t *testing.T) {
	names := []string{`<script>alert(1)</script>`, `"><img src=x onerror=alert(1)>`, `' onmouseover='x`, `a'b;$(reboot)`, `javascript:alert(1)`, "{{.}}"}
	f := healthyFake()
	for _, name := range names {
		topic := addTopic(f.v, name, f.v.Nodes, map[string][2]int64{name: {5000, 0}})
		topic.Nodes[0].Tombstoned = true
		f.auditLog = append(f.auditLog, &audit.Event{Event: cluster.Event{Kind: name, Text: name, User: name, Remote: name, Results: []cluster.EventResult{{Address: name, Error: name}}}})
	}
	slices.SortFunc(f.v.Topics, func(a, b *clusterinfo.Topic) int { return strings.Compare(a.Name, b.Name) })
	client := f.clientStats["10.0.0.1:4151"].Topics[0].Channels[0].Clients[0]
	client.Hostname, client.UserAgent, client.AuthIdentity, client.Authed = names[0], names[1], names[2], true
	f.v.Nodes[0].Hostname, f.v.Nodes[0].Version, f.v.Nodes[0].Err = names[0], names[1], errors.New(names[0])
	f.v.Lookupds[0].Err, f.v.Lookupds[0].Version = errors.New(names[1]), names[0]
	f.user = names[0]
	f.messages[1].Body, f.messages[1].Size = []byte(names[3]), len(names[3])
	s := newSite(t, f, "")
	paths := append(allPaths(f), "/topics?q="+url.QueryEscape(names[1])+"&f="+url.QueryEscape(names[0]), "/activity?q="+url.QueryEscape(names[1]))
	for _, name := range names {
		paths = append(paths, link("topics", name), link("topics", name, name), link("topics", name)+"?confirm=delete", link("nodes", name), link(name))
	}
	for _, path := range paths {
		for _, fault := range htmlFaults(s.get(path).body, "") {
			t.Errorf("%s: %s", path, fault)
		}
	}
	got := s.post("/topics/orders", "action", "peek", "count", "10")
	got.want(t, 200, "3 messages seen in 3 s", "it's <b>fine</b>", "attempt 2")
	if want := html.EscapeString(`curl --data-binary 'a'\''b;$(reboot)' 'http://10.0.0.2:4151/pub?topic=orders'`); !strings.Contains(got.body, want) {
		t.Errorf("no command %s", want)
	}
	if fs := htmlFaults(got.body, ""); fs != nil {
		t.Error(fs)
	}
}

func TestUnresponsiveNSQDsShowTheAgeOfTheirStatistics(t *testing.T) {
	s := newSite(t, hungFake(), "")
	s.get("/topics/slow").want(t, 200, "2 of 3 nsqds", "41 s ago", "Statistics from 10.0.0.4:4151 are out of date", "partly known", "p99 max of nsqds")
	s.get("/topics/slow/a").want(t, 200, "2 of 3 nsqds", "41 s ago")
	s.get("/topics/stuck").want(t, 200, "no answer", "5,040", "0 of 1 nsqds")
	s.get("/nodes").want(t, 200, "15,246", "41 s ago", "has not responded since it was first polled")
	s.get("/").want(t, 200, "3 of 5 nsqds reporting", "nsqd 10.0.0.5:4151 is registered, but does not respond.", "View all 3 problems")
	s.get("/topics").want(t, 200, "1 of 3 nsqds do not respond")

	dead := newSite(t, deadFake(), "")
	dead.get("/").want(t, 200, "No nsqlookupd responds.", "0 of 3", "1,128")
	dead.get("/topics/orders").want(t, 200, "759", "2m ago", "0 of 3 nsqds", "none of its nsqds responds; the last known values are shown")
	dead.get("/cluster").want(t, 200, "None of the 3 nsqlookupds is reachable.")
	dead.get("/topics/orders/billing").want(t, 200, "Consumers of 10.0.0.1:4151, 10.0.0.2:4151 and 10.0.0.3:4151 are not shown")

	newSite(t, emptyFake(), "").get("/").want(t, 200, "Starting.", "No topic yet")
}

func TestLateStatisticsShowTheirAge(t *testing.T) {
	f := healthyFake()
	n := f.v.Nodes[0]
	n.Late, n.StatsAt = true, f.v.At.Add(-22*time.Second)
	s := newSite(t, f, "")
	for _, path := range []string{"/nodes", "/nodes/" + n.Address, "/topics/orders", "/topics/orders/billing"} {
		s.get(path).want(t, 200, "22 s ago", "up")
	}
}

// The user who paused a channel is not named if another program has paused it again since.
func TestPauseIsAttributedOnlyToTheUserWhoCausedIt(t *testing.T) {
	p := &Pages{src: healthyFake()}
	for _, at := range []time.Time{{}, now.Add(-4*time.Minute + time.Second)} {
		if got := p.pauseOf("orders", "search", true, at); got.By != "ann" {
			t.Errorf("paused at %v by %+v, want ann", at, got)
		}
	}
	if got := p.pauseOf("orders", "search", true, now); got.By != "" || !got.Since.Equal(now) {
		t.Errorf("a later pause is %+v, want no user", got)
	}
}

// The pause is shown in addition to any other status.
func TestPauseIsShownBesideTheName(t *testing.T) {
	s := newSite(t, hungFake(), "")
	stuck := s.v.Topic("stuck")
	stuck.Paused, stuck.PausedOn = true, 1
	s.get("/topics/orders/search").want(t, 200, "search paused since 15:05:26 by ann")
	s.get("/topics/orders").want(t, 200, "search paused")
	s.get("/topics/stuck").want(t, 200, "stuck paused no answer")
	s.get("/topics").want(t, 200, "stuck paused no answer")
	s.auditLog = append([]*audit.Event{{Event: cluster.Event{At: now, Kind: "action", Action: "unpause_channel", Topic: "orders", Channel: "search", User: "bob", Results: []cluster.EventResult{{Outcome: "done"}}}}}, s.auditLog...)
	later := *s.v
	later.At = later.At.Add(time.Second)
	s.v = &later
	if got := s.get("/topics/orders/search").text(); !strings.Contains(got, "search paused 636 messages queued Browse queued messages Unpause") {
		t.Errorf("want a pause without a user in: %s", got)
	}
}

func TestLatencyTableMergesDifferentPercentiles(t *testing.T) {
	f := healthyFake()
	f.v.Topics[3].Nodes[1].Stats.E2ELatency = &clusterinfo.LatencyStats{Percentiles: []map[string]float64{{"quantile": 0.95, "value": 5e6}}}
	got := newSite(t, f, "").get("/topics/orders")
	got.want(t, 200, "nsqd p50 p95 p99 p99.9", "max of nsqds 2 ms – 34 ms 1m", "10.0.0.2:4151 – 5 ms – –")
}

// A screen reader must not read out each new number.
func TestOnlyTheVerdictIsALiveRegion(t *testing.T) {
	got := newSite(t, hungFake(), "").get("/topics/slow").body
	if n := strings.Count(got, "aria-live"); n != 1 || !strings.Contains(got, `aria-live="polite">Critical: nsqd 10.0.0.5:4151 is registered, but does not respond.</span>`) {
		t.Errorf("%d live regions, want one with the verdict:\n%s", n, got)
	}
}

func TestClusterPageSummarizesEachState(t *testing.T) {
	newSite(t, healthyFake(), "").get("/cluster").want(t, 200, "3 of 3 voters healthy; the cluster can lose 1 more. Leader: n2 for 21m (term 7).",
		"Registry identical at index 48211 (b3f19c02).", "Leader history", "no leader", "n2 leads, term 7")
	s := newSite(t, leaderlessFake(), "")
	s.get("/cluster").want(t, 200, "The nsqlookupd cluster has lost its quorum. Start n2 and n3 again.",
		"1 of 3 voters is reachable; a quorum requires 2. No leader for 1m7s (term 7).", "Still works", "Unavailable", "How to recover", "unreachable")
	s.get("/").want(t, 200, "The nsqlookupd cluster has lost its quorum. 1 of 3 voters respond", "Lookups are served from the stored registry, which is 1m8s old; registrations and changes require a quorum. Since 15:08:19", "Start n2 and n3 again.")
	newSite(t, upstreamFake(), "").get("/cluster").want(t, 200, "None of the 2 nsqlookupds is replicated.", "not replicated")

	newSite(t, nsqdsFake(), "").get("/cluster").want(t, 200, "No problems found; not fully checked: publishing, registry, channel progress, resources. 3 nsqds up.", "No nsqlookupd is configured.")

	f := healthyFake()
	f.v.Lookupds[0].Cluster.Members[0].RegistryHash = "ffffffffffffffff"
	newSite(t, f, "").get("/cluster").want(t, 200, "The registries of the members differ.", "REGISTRIES DIFFER at index 48211.", "Run nsqctl debug bundle to collect data for a bug report")
}

// These faults have no effect yet, but will cause a loss.
func TestLatentFaultsAreShown(t *testing.T) {
	f := healthyFake()
	c, _ := f.v.Cluster()
	c.Orphans = []string{"10.0.0.2:4151"}
	f.v.Lookupds[0].Cluster.DataPathLost = true
	s := newSite(t, f, "")
	s.get("/lookup").want(t, 200, "The --data-path of nsqlookupd "+f.v.Lookupds[0].Address+" was deleted or replaced while it was running.", "Restart it with an empty --data-path")
	s.get("/nodes/10.0.0.2:4151").want(t, 200, "nsqd 10.0.0.2:4151 is not connected to any running nsqlookupd", "Give it another --lookupd-tcp-address")

	n := f.v.Node("10.0.0.2:4151")
	n.Lookupds, n.GoneSince = nil, f.v.At.Add(-time.Minute)
	c.Orphans = nil
	newSite(t, f, "").get("/nodes/10.0.0.2:4151").want(t, 200, "nsqd 10.0.0.2:4151 is running, but is not registered with any nsqlookupd", "check that its --lookupd-tcp-address lists members of the cluster")
}

func TestEmptyOverviewSuggestsARunningNSQD(t *testing.T) {
	f := healthyFake()
	f.v.Topics = nil
	newSite(t, f, "").get("/").want(t, 200, "No topic yet", "curl -d 'hello' 'http://10.0.0.1:4151/pub?topic=greetings'")
}

func TestPageTitleShowsTheHealth(t *testing.T) {
	for want, f := range map[string]*fake{"<title>Topics ·": healthyFake(), "<title>✖ Topics ·": deadFake()} {
		if got := newSite(t, f, "").get("/topics"); !strings.Contains(got.body, want) {
			t.Errorf("no %s in %.400s", want, got.body)
		}
	}
}

func TestCSVEscapesNamesThatLookLikeFormulas(t *testing.T) {
	f := healthyFake()
	f.v.Topics[0].Name = "-2-3"
	got := newSite(t, f, "").get("/topics?format=csv").body
	if !strings.Contains(got, "\n'-2-3,") || !strings.Contains(got, "\nclicks,") {
		t.Errorf("want an apostrophe before -2-3 only, in:\n%s", got)
	}
}

func TestPeekFilters(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.get("/topics/orders?tab=messages&peek=1&count=3").want(t, 200, "3 messages seen in 3 s")
	s.post("/topics/orders", "action", "peek", "count", "3", "filter", "/^pl.in/").want(t, 200, "3 messages seen in 3 s, 1 of them contains /^pl.in/", "plain text")
	s.post("/topics/orders", "action", "peek", "filter", "/(/").want(t, 200, "The filter is not a valid regular expression")
	s.cfg.MessageView = false
	s.get("/topics/orders?tab=messages").want(t, 200, "nsqadmin runs with --disable-message-view")
}

func TestTopicListFiltersSortsAndPages(t *testing.T) {
	s := newSite(t, bigFake(1234, 10), "")
	got := s.get("/topics?sort=-depth&page=2")
	got.want(t, 200, "Topics 1,234", "All 1,234", "No consumer 246")
	if n := strings.Count(got.body, `<td class="name">`); n != topicsPerPage {
		t.Errorf("%d rows, want %d", n, topicsPerPage)
	}
	order := func(path string) (names []string) {
		for _, part := range strings.Split(s.get(path).body, `<a class="open" href="/topics/`)[1:] {
			name, _, _ := strings.Cut(part, `"`)
			names = append(names, name)
		}
		return names
	}
	if got := order("/topics?sort=-depth"); got[0] != "topic.01233" || got[49] != "topic.01184" {
		t.Errorf("sorted by depth: %v, want topic.01233 to topic.01184", got)
	}
	if got := order("/topics?q=/7$/&page=99"); (len(got) != 24 && len(got) != 23) || got[len(got)-1] != "topic.01227" {
		t.Errorf("the last page is %v, want it to end with topic.01227", got)
	}
	if got := order("/topics?q=TOPIC.0000"); len(got) != 10 {
		t.Errorf("an upper-case filter matches %v, want 10 topics", got)
	}
	s.get("/topics?q=/(/").want(t, 200, "Invalid regular expression", "No topic matches the filter.")

	rows, err := csv.NewReader(strings.NewReader(s.get("/topics?q=0001&format=csv").body)).ReadAll()
	if err != nil || len(rows) != 12 || rows[1][0] != "topic.00001" {
		t.Errorf("CSV is %v, %v; want 12 rows", rows, err)
	}
	var out struct{ Topics []exported }
	if err := json.Unmarshal([]byte(s.get("/topics?q=00012&format=json").body), &out); err != nil || len(out.Topics) != 1 || out.Topics[0].Depth != 12 {
		t.Errorf("JSON is %+v, %v; want one topic with depth 12", out, err)
	}
}

func TestUnknownNamesReturn404WithSuggestions(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.get("/topics/ordes").want(t, 404, "There is no topic called ordes.", "Did you mean", "orders", "TOPIC_NOT_FOUND")
	if got := s.get("/topics/ordes"); !strings.Contains(got.body, "Create topic ordes") || strings.Contains(s.get("/topics/a%3Cb").body, "Create topic") {
		t.Error("want an offer to create the topic only if its name is valid")
	}
	s.get("/topics/orders/biling").want(t, 404, "Topic orders has no channel called biling.", "billing", "CHANNEL_NOT_FOUND")
	s.get("/nodes/10.0.0.9:4151").want(t, 404, "10.0.0.1:4151", "NODE_NOT_FOUND")
	s.get("/topic").want(t, 404, "topics")
	s.post("/topics/absent", "action", "delete", "confirmed", "1", "typed", "absent").want(t, 404)
	if len(s.executed) != 0 {
		t.Errorf("executed %+v, want no action", s.executed)
	}
}

func TestObjectsAreNotReportedMissingBeforeAnyResponse(t *testing.T) {
	dead := hungFake() // no daemon has ever responded
	for _, l := range dead.v.Lookupds {
		l.State, l.AnsweredAt, l.Cluster = clusterinfo.Down, time.Time{}, nil
	}
	for _, n := range dead.v.Nodes {
		n.State, n.StatsAt, n.Stats = clusterinfo.Down, time.Time{}, nil
	}
	for name, f := range map[string]*fake{"empty": emptyFake(), "dead": dead} {
		s := newSite(t, f, "")
		for _, path := range []string{"/topics/fresh", "/topics/fresh/c", "/nodes/10.0.0.9:4151"} {
			got := s.get(path)
			got.want(t, 503, "It is not known yet whether there is a", "No daemon has responded since nsqadmin started.")
			if got.header.Get("Refresh") != "2" || strings.Contains(got.body, "NOT_FOUND") {
				t.Errorf("%s of %s: Refresh is %q, want 2 and no NOT_FOUND in:\n%s", path, name, got.header.Get("Refresh"), got.body)
			}
		}
		s.post("/topics/fresh", "action", "pause").want(t, 503, "It is not known yet")
		s.post("/nodes/10.0.0.9:4151", "action", "drain").want(t, 503, "It is not known yet whether there is an nsqd")
	}
	f := healthyFake() // its nsqlookupds list an nsqd that has never responded
	lost := newNode(4, clusterinfo.Down, 0)
	lost.StatsAt, lost.Stats = time.Time{}, nil
	f.v.Nodes = append(f.v.Nodes, lost)
	f.v.Topics = append(f.v.Topics, &clusterinfo.Topic{Name: "zz", StaleNodes: 1, Nodes: []*clusterinfo.TopicOnNode{{Node: lost, Stats: &clusterinfo.TopicStats{Name: "zz"}}}})
	s := newSite(t, f, "")
	s.get("/topics/zz").want(t, 200, "zz")
	s.get("/topics/zz/c").want(t, 503, "It is not known yet whether there is a channel called c.", "None of the nsqds that have topic zz has responded")
	if got := s.get("/topics/absent"); got.status != 404 || got.header.Get("Refresh") != "" {
		t.Errorf("an absent topic returns %d with Refresh %q, want 404 without it", got.status, got.header.Get("Refresh"))
	}
}

func TestThemeIsStoredAndRedirectStaysLocal(t *testing.T) {
	s := newSite(t, healthyFake(), "/admin")
	for back, want := range map[string]string{
		"/admin/topics": "/admin/topics", "//evil.example": "/admin/evil.example", `/\evil.example`: "/admin/evil.example", "https://evil.example": "/admin/https:/evil.example", "": "/admin/",
	} {
		got := s.post("/theme", "theme", "dark", "back", back)
		c := (&http.Response{Header: got.header}).Cookies()
		if to := got.header.Get("Location"); got.status != 303 || to != want || len(c) != 1 || c[0].Value != "dark" || c[0].Path != "/admin" {
			t.Errorf("back=%q: %d to %s with %v, want 303 to %s with the theme cookie", back, got.status, to, c, want)
		}
	}
	if got := s.send("GET", "/", nil, &http.Cookie{Name: "theme", Value: "dark"}); !strings.Contains(got.body, `data-theme="dark"`) {
		t.Error("the page ignores the dark theme")
	}
	if got := s.send("GET", "/", nil, &http.Cookie{Name: "theme", Value: "x-onload=y"}); strings.Contains(got.body, "data-theme") {
		t.Error("the page accepts an invalid theme")
	}
}

// An nsqd's page shows its problem and the original error.
func TestNSQDPageExplainsFailedPolls(t *testing.T) {
	c := clusterinfo.NewClient(clusterinfo.Options{ConnectTimeout: nsqtest.Timeout, RequestTimeout: nsqtest.Timeout})
	answers := func(status int, body string) error {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(status)
			io.WriteString(w, body)
		}))
		defer srv.Close()
		_, err := c.Stats(t.Context(), srv.URL, clusterinfo.StatsFilter{})
		return err
	}
	refused := errors.New("connection refused")
	for name, tt := range map[string]struct {
		err    error
		state  clusterinfo.State
		given  bool // by --nsqd-http-address
		before bool // it responded 41 s ago
		word   string
		text   string
		do     string
	}{
		"500":                         {answers(500, `{"message":"<img>"}`), clusterinfo.Down, false, false, "wrong answer", "nsqd 10.0.0.4:4151 returns an unexpected response. Returned 500 <img>.", "the process at this address is an nsqd"},
		"HTML":                        {answers(200, "<html>"), clusterinfo.Down, true, false, "wrong answer", "returns an unexpected response. /stats: invalid response: ", "the process at this address is an nsqd"},
		"null":                        {answers(200, "null"), clusterinfo.Suspect, false, false, "wrong answer", "returns an unexpected response. /stats: invalid response: ", "the process at this address is an nsqd"},
		"broken JSON":                 {answers(200, `{"topics":[`), clusterinfo.Down, false, true, "wrong answer", "returns an unexpected response. /stats: invalid response: ", "the process at this address is an nsqd"},
		"never responded":             {refused, clusterinfo.Down, false, false, "unreachable", "nsqd 10.0.0.4:4151 is registered, but does not respond.", "--broadcast-address"},
		"never responded, configured": {refused, clusterinfo.Down, true, false, "unreachable", "nsqd 10.0.0.4:4151 does not respond. Connection refused.", "that this is its HTTP address"},
		"no response yet":             {refused, clusterinfo.Suspect, true, false, "suspect", "The number of messages on it is unknown.", "that this is its HTTP address"},
		"down":                        {refused, clusterinfo.Down, false, true, "down", "nsqd 10.0.0.4:4151 does not respond. Connection refused. It held no messages", "its log"},
		"briefly unresponsive":        {refused, clusterinfo.Suspect, true, true, "suspect", "nsqd 10.0.0.4:4151 does not respond.", "its log"},
	} {
		t.Run(name, func(t *testing.T) {
			f := healthyFake()
			n := newNode(4, tt.state, 41*time.Second)
			n.Err = tt.err
			if tt.given {
				n.Lookupds = nil
			}
			if !tt.before {
				n.Stats, n.StatsAt = nil, time.Time{}
			}
			f.v.Nodes = append(f.v.Nodes, n)
			problems := f.Verdict(f.v).OfNSQD(n.Address)
			if len(problems) == 0 || !strings.Contains(problems[0].What+" "+problems[0].Why, tt.text) || !strings.Contains(problems[0].Do, tt.do) {
				t.Errorf("problems are %+v, want %q with the advice %q", problems, tt.text, tt.do)
			}
			newSite(t, f, "").get("/nodes/"+n.Address).want(t, 200, tt.word, "Error details", tt.err.Error())
		})
	}
}

func TestDaemonProblemsAreListedBeforeTopicProblems(t *testing.T) {
	f := hungFake()
	m := f.v.Lookupds[0].Cluster.Members[2]
	*m = clusterinfo.Member{ID: "n3", Role: "unreachable", Voter: true}
	f.v.Lookupds[0].Cluster.FailureTolerance = 0
	var got []string
	for _, p := range slices.Concat(f.Verdict(f.v).Problems, f.Verdict(f.v).Notes) {
		got = append(got, string(p.Level)+" "+p.What)
	}
	want := []string{
		"bad nsqd 10.0.0.5:4151 is registered, but does not respond.",
		"warn 1 member of the cluster does not respond: n3.",
		"warn nsqd 10.0.0.4:4151 does not respond.",
		"warn Channel slow / b has messages and no consumer.",
		"info The nsqds run different versions.",
		"info Channel orders / search is paused.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestSortTableIsStable(t *testing.T) {
	type row struct {
		name string
		n    float64
	}
	rows := []row{{"a", 1}, {"b", math.NaN()}, {"c", 1}, {"d", 2}}
	columns := []column[row]{{Key: "n", Title: "N", Number: true, compare: func(a, b row) int { return byFloat(a.n, b.n) }}, {Key: "x", Title: "X"}}
	heads := sortTable(url.Values{"sort": {"-n"}, "q": {"z"}, "page": {"3"}}, "sort", "n", columns, rows)
	if got := fmt.Sprint(rows); got != "[{d 2} {a 1} {c 1} {b NaN}]" {
		t.Errorf("rows are %s, want d, a, c, b", got)
	}
	if h := heads[0]; h.Sorted != "descending" || h.Link != "?q=z&sort=n" || heads[1].Link != "" {
		t.Errorf("headings are %+v, want N descending and X unsortable", heads)
	}
}

// BenchmarkPages renders pages for 10,000 topics on each of 100 nsqds. "new" includes the health check
// of a new View. "cached" is what a browser usually gets, because the recorder checks each View when
// it arrives.
func BenchmarkPages(b *testing.B) {
	f := everywhereFake(10000, 100)
	p := New(f, testConfig(""))
	p.now = func() time.Time { return now }
	mux := chi.NewMux()
	p.Routes(mux)
	node := "/nodes/" + f.v.Nodes[0].Address
	for _, path := range []string{"/", "/topics", "/topics?sort=-pub&q=topic", "/channels", "/channels?sort=-depth&q=topic", "/topics/topic.00001", "/topics/topic.00001/a", "/nodes", node, "/cluster", "/lookup", "/counter"} {
		run := func(b *testing.B, fresh bool) {
			for b.Loop() {
				if fresh {
					v := *f.v
					f.v = &v
				}
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, auth.WithIdentity(httptest.NewRequest("GET", path, nil), auth.Identity{User: f.user, Role: f.role}))
				if w.Code != 200 {
					b.Fatal(w.Code)
				}
			}
		}
		b.Run("new"+path, func(b *testing.B) { run(b, true) })
		b.Run("cached"+path, func(b *testing.B) { run(b, false) })
	}
}
