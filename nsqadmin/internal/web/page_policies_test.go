package web

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/html"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/nsqadmin/internal/auth"
)

var billingPolicy = policy.Policy{Selector: policy.Selector{Topic: "orders", Channel: "billing"}, MaxAttempts: 5, DeadLetterTopic: "orders.dead",
	MaxDepth: 1000, MaxBytes: 1<<30 + 1, Overflow: policy.DropOldest, MaxAge: policy.Duration(36 * time.Hour)}

func (f *fake) storePolicies(policies ...policy.Policy) {
	set, err := policy.NewSet(policies)
	if err != nil {
		panic(err)
	}
	for _, l := range f.v.Lookupds {
		l.Policies = &clusterinfo.RegistryPolicies{Document: policy.Document{Revision: 7, Policies: set.All()}, Set: set}
	}
}

// policiesFake has three policies. Its third nsqd does not support them.
func policiesFake() *fake {
	f := healthyFake()
	f.storePolicies(billingPolicy,
		policy.Policy{Selector: policy.Selector{Topic: "c*"}, MaxDepth: 100, Overflow: policy.DropOldest},
		policy.Policy{Selector: policy.Selector{Topic: "clicks"}, Exempt: true})
	f.v.Nodes[0].Stats.Refusals, f.v.Nodes[1].Stats.Refusals = new(progress.Refusals), new(progress.Refusals)
	f.v.Nodes[2].Enforcement = clusterinfo.EnforcementOf(nil, f.v.Nodes[2].Address, nil, clusterinfo.ErrNoPolicies)
	f.v.Topic("orders").Channel("billing").Policy = &policy.Status{DeadLettered: policy.Counter{Total: 11}, Expired: policy.Counter{Total: 12},
		Dropped: policy.Counter{Total: 13}, Rejected: policy.Counter{Total: 14}}
	return f
}

func TestPoliciesAreShown(t *testing.T) {
	s := newSite(t, policiesFake(), "")
	const settings = "max-attempts=5 dead-letter-topic=orders.dead max-depth=1000 max-bytes=1073741825B overflow=drop-oldest max-age=36h"
	s.get("/policies").want(t, 200, "Policies 3", "orders billing "+settings+" 1", "clicks all channels exempt 1", "it runs upstream NSQ", "New policy")
	s.get("/topics/orders").want(t, 200, "billing orders/billing "+settings+" 11 12 13 14")
	s.get("/topics/orders/billing").want(t, 200, settings+" 11 12 13 14", "Edit policy")
	s.get("/topics/orders/search").want(t, 200, "Set a policy")

	var many []policy.Policy
	for i := range 1000 {
		many = append(many, policy.Policy{Selector: policy.Selector{Topic: fmt.Sprintf("t%03d", i)}, MaxDepth: 1})
	}
	s.storePolicies(many...)
	if last := s.get("/policies?page=10"); strings.Count(last.body, "<tr data-key") != rowsPerPage || !strings.Contains(last.body, "t999") {
		t.Errorf("the last page shows %s, want a full page that ends with t999", last.text())
	}
	s.get("/policies?q=t12").want(t, 200, "Policies 10 of 1,000")

	s.role = auth.Operator
	if got := s.get("/policies"); strings.Contains(got.body, "edit=1") || strings.Contains(got.body, "confirm=") {
		t.Error("an operator is offered to change policies")
	}
	s.get("/policies?edit=1").want(t, 403)
	s.get("/policies?confirm=delete&topic=t000").want(t, 403)
}

func TestPoliciesWithOnlyHealthLimitsAreShown(t *testing.T) {
	limit := policy.Policy{Selector: policy.Selector{Topic: "orders", Channel: "search"}, DelayLimit: policy.Duration(40 * time.Second)}
	enforced := policy.Policy{Selector: policy.Selector{Topic: "orders"}, MaxDepth: 7}
	for _, policies := range [][]policy.Policy{{limit}, {limit, enforced}} {
		f := healthyFake()
		f.storePolicies(policies...)
		s := newSite(t, f, "")
		s.get("/topics/orders/search").want(t, 200, "delay-limit=40s", "Edit policy")
		s.get("/topics/orders").want(t, 200, "delay-limit=40s")
		for _, path := range []string{"/topics/orders/search", "/channels?q=orders/search"} {
			for _, p := range policies {
				if !strings.Contains(s.main(path), `aria-label="Policy `+p.String()+`"`) {
					t.Errorf("%s does not show policy %s", path, p.String())
				}
			}
		}
	}
}

func TestPoliciesOfALostRegistry(t *testing.T) {
	f := healthyFake()
	f.storePolicies()
	stored := f.v.Policies()
	stored.Cluster, stored.Revision = "new", 0
	lost := &policy.Document{Cluster: "lost", Revision: 7, Policies: []policy.Policy{billingPolicy}}
	f.v.Nodes[0].Enforcement = clusterinfo.EnforcementOf(&stored.Document, f.v.Nodes[0].Address, lost, nil)
	f.v.Topic("orders").Channel("billing").Policy = &policy.Status{Applied: &billingPolicy}
	s := newSite(t, f, "")
	s.get("/policies").want(t, 200, "it has the policies of cluster lost", "The registry has no policies")
	s.get("/topics/orders/billing").want(t, 200, "max-attempts=5")
}

func TestConfirmationsCountPendingDeadLetters(t *testing.T) {
	f := healthyFake()
	on := f.v.Topic("orders").Channel("search").Nodes[0]
	on.Stats.Depth, on.Stats.InFlightCount, on.Stats.DeferredCount, on.Stats.Policy = 0, 0, 0, &policy.Status{Pending: 45}
	if got := f.v.Plan(clusterinfo.Action{Verb: clusterinfo.Empty, Topic: "orders", Channel: "search", Only: []string{on.Node.Address}}).Messages(); got != 45 {
		t.Errorf("emptying the channel drops %d messages, want 45", got)
	}
	newSite(t, f, "").get("/nodes/"+on.Node.Address+"?confirm=drain").want(t, 200, "45 pending dead letters")

	drops := "Drops " + format.Count(f.v.Plan(clusterinfo.Action{Verb: clusterinfo.Delete, Topic: "orders"}).Messages(), "message")
	newSite(t, f, "").post("/topics", "action", "delete", "name", "orders").want(t, 200, drops+", including the messages in all channels")
}

func TestPoliciesPageExplainsWhyPoliciesAreUnavailable(t *testing.T) {
	for want, f := range map[string]*fake{
		"Upstream nsqlookupd cannot store policies": upstreamFake(), "Upgrade all members": healthyFake(),
		"No nsqlookupd responds": deadFake(), "Start nsqadmin with --lookupd-http-address": nsqdsFake(),
	} {
		f.role = auth.Admin
		s := newSite(t, f, "")
		s.get("/policies").want(t, 200, want)
		s.post("/policies", "action", "set", "topic", "t", "max_depth", "1", "confirmed", "1").want(t, 422, want)
		s.post("/policies", "action", "delete", "topic", "t", "confirmed", "1").want(t, 409, want)
	}
}

// Opening a policy for editing and saving it must not change it.
func TestPolicyFormRoundTrip(t *testing.T) {
	for _, want := range []policy.Policy{billingPolicy, {Selector: billingPolicy.Selector, Exempt: true}, {Selector: billingPolicy.Selector, MaxBytes: 10 << 30, Overflow: policy.Reject, MaxIdle: 60e9}} {
		f := &policyForm{Selector: want.Selector}
		f.fill(&want)
		if got, err := f.parse(); err != nil || got.Normalized() != want {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
}

func TestPolicyFormShowsAndSubmitsEverySetting(t *testing.T) {
	for _, setting := range policy.Settings {
		want := policy.Policy{Selector: billingPolicy.Selector}
		if err := setting.Parse(&want, setting.Example); err != nil {
			t.Fatal(err)
		}
		f := healthyFake()
		f.storePolicies()
		f.v.Policies().Set = policy.StoredSet([]policy.Policy{want})

		page := newSite(t, f, "").get("/policies?edit=1&topic=orders&channel=billing")
		if got, err := policyFormOf(submittedValues(t, page.body)).parse(); err != nil || got.Normalized() != want.Normalized() {
			t.Errorf("%s: the form submits %q, %v; want %q", setting.Name, policy.Flags(&got), err, policy.Flags(&want))
		}
	}
}

// submittedValues returns the values of a page's inputs, checked checkboxes and selected options.
func submittedValues(t *testing.T, body string) url.Values {
	doc, err := html.Parse(strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	attributes := func(n *html.Node) url.Values {
		all := url.Values{}
		for _, a := range n.Attr {
			all.Set(a.Key, a.Val)
		}
		return all
	}

	values := url.Values{}
	for n := range doc.Descendants() {
		switch a := attributes(n); {
		case n.Data == "input" && (a.Get("type") != "checkbox" || a.Has("checked")):
			values.Add(a.Get("name"), a.Get("value"))
		case n.Data == "option" && a.Has("selected"):
			values.Add(attributes(n.Parent).Get("name"), a.Get("value"))
		}
	}
	return values
}

func TestUnchangedPolicyIsNotStored(t *testing.T) {
	f := healthyFake()
	f.storePolicies(policy.Policy{Selector: policy.Selector{Topic: "t"}, Exempt: true})
	if got := newSite(t, f, "").post("/policies", "action", "set", "topic", "t", "exempt", "1", "confirmed", "1"); got.status != 303 || f.executed != nil {
		t.Errorf("status %d, actions %+v; want 303 and no action", got.status, f.executed)
	}
}

func TestPolicyChanges(t *testing.T) {
	drop := []string{"action", "set", "topic", "orders", "channel", "search", "max_depth", "12", "overflow", "drop-oldest"}
	for _, tt := range []struct {
		name   string
		fields []string
		err    error // of the nsqlookupd
		status int
		want   string // in the body
		audit  string // empty if no action runs
	}{
		{"preview", drop, nil, 200, "discards about 600 messages from orders/search", ""},
		{"harmless preview", []string{"action", "set", "topic", "cl*", "max_depth", "5"}, nil, 200, "More specific policies take precedence: clicks.", ""},
		{"set", slices.Concat(drop, []string{"confirmed", "1", "revision", "7"}), nil, 303, "", "ann set policy orders/search to --max-depth=12 --overflow=drop-oldest"},
		{"outdated preview", slices.Concat(drop, []string{"confirmed", "1", "revision", "6"}), nil, 422, "changed by someone else", ""},
		{"conflict", slices.Concat(drop, []string{"confirmed", "1"}), clusterinfo.ErrPolicyConflict, 422, `value="12"`, "ann set policy orders/search"},
		{"refused", slices.Concat(drop, []string{"confirmed", "1"}), errors.New("no leader"), 422, "no leader", "ann set policy orders/search"},
		{"unknown outcome", slices.Concat(drop, []string{"confirmed", "1"}), clusterinfo.ErrUnknownOutcome, 504, "may still take effect", "ann set policy orders/search"},
		{"unchanged, but not enforced everywhere", []string{"action", "set", "topic", "clicks", "exempt", "1", "confirmed", "1"}, nil, 303, "", "ann set policy clicks"},
		{"bad size", []string{"action", "set", "topic", "t", "max_bytes", `<10">`}, nil, 422, `value="&lt;10&#34;&gt;"`, ""},
		{"zero depth", []string{"action", "set", "topic", "t", "max_depth", "0", "max_age", "1h", "confirmed", "1"}, nil, 422, "max-depth must be at least 1, not 0; leave the field empty for no limit", ""},
		{"zero age", []string{"action", "set", "topic", "t", "max_depth", "1", "max_age", "0s", "confirmed", "1"}, nil, 422, "max-age must be a positive duration", ""},
		{"zero idle time", []string{"action", "set", "topic", "t", "max_idle", "0s", "confirmed", "1"}, nil, 422, "max-idle must be a positive duration", ""},
		{"loss limit over 100", []string{"action", "set", "topic", "t", "loss_limit", "101", "confirmed", "1"}, nil, 422, "loss-limit must be a whole percentage", ""},
		{"health limits", []string{"action", "set", "topic", "t", "delay_limit", "6h", "loss_limit", "50%", "confirmed", "1"}, nil, 303, "", "ann set policy t to --delay-limit=6h --loss-limit=50"},
		{"nsqctl's spelling of a number", []string{"action", "set", "topic", "t", "max_depth", "1_000", "confirmed", "1"}, nil, 303, "", "ann set policy t to --max-depth=1000 "},
		{"checkbox with the default value", []string{"action", "set", "topic", "t", "exempt", "on", "confirmed", "1"}, nil, 303, "", "ann set policy t to --exempt"},
		{"idle time", []string{"action", "set", "topic", "t", "max_idle", "7d", "confirmed", "1"}, nil, 303, "", "ann set policy t to --max-idle=168h"},
		{"incomplete", []string{"action", "set", "topic", "t", "max_attempts", "3"}, nil, 422, "requires dead-letter-topic", ""},
		{"cycle", []string{"action", "set", "topic", "orders.dead", "max_age", "1h", "dead_letter_topic", "orders", "confirmed", "1"}, nil, 422, "would form a cycle", ""},
		{"a deletion that discards", []string{"action", "delete", "topic", "clicks"}, nil, 200, "Delete policy and discard messages", ""},
		{"delete", []string{"action", "delete", "topic", "clicks", "confirmed", "1"}, nil, 303, "", "ann deleted policy clicks (was --exempt)"},
		{"delete a missing policy", []string{"action", "delete", "topic", "t", "confirmed", "1"}, nil, 404, "no such policy", ""},
		{"unknown action", []string{"action", "eat"}, nil, 400, "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := policiesFake()
			f.results = []clusterinfo.Result{{Address: "cluster", Kind: "nsqlookupd", Err: tt.err}}
			got := newSite(t, f, "").post("/policies", tt.fields...)
			if got.status != tt.status || !strings.Contains(got.body, tt.want) {
				t.Errorf("status %d, want %d and %q in: %s", got.status, tt.status, tt.want, got.text())
			}
			if found := htmlFaults(got.body, ""); tt.status != 303 && found != nil {
				t.Error(found)
			}
			var audit string
			for _, a := range f.executed {
				audit += a.AuditText("ann", f.results)
			}
			if !strings.HasPrefix(audit, tt.audit) || (audit == "") != (tt.audit == "") {
				t.Errorf("the audit log has %q, want %q", audit, tt.audit)
			}
		})
	}
}
