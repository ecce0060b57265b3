package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
)

func TestPolicyRoutesValidateCommitAndAuditChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		testkit.WantResponse(t, testkit.Request(h, "GET /policies"), 200, `{"revision":0,"policies":[]}`)
		const all = `{"topic":"a*","max_attempts":5,"dead_letter_topic":"a.dead","max_depth":1,"max_bytes":2,"overflow":"drop-oldest","max_age":"48h"}`
		for _, tt := range []struct {
			path, body string
			status     int
			want       string
			revision   uint64 // afterwards
		}{
			{"set?dry_run=true", `{"topic":"t","max_depth":1}`, 200, `{"revision":0,"policies":[{"topic":"t","max_depth":1,"overflow":"reject"}]}`, 0},
			{"set", all, 409, "POLICY_CYCLE: dead letters would form a cycle: a.dead", 0},
			{"set?if_revision=0", `{"topic":"a.dead","exempt":true}`, 200, `{"revision":1,`, 1},
			{"set?if_revision=0", all, 409, "POLICY_CONFLICT: the policies are at revision 1, not 0", 1},
			{"set?if_revision=1&user=ann", all, 200, `"policies":[` + all + `,{"topic":"a.dead","exempt":true}]}`, 2},
			{"delete?topic=a.dead", "", 409, "POLICY_CYCLE", 2},
			{"delete?topic=a*&dry_run=1", "", 200, `"policies":[{"topic":"a.dead","exempt":true}]}`, 2},
			{"set", `{"topic":"a*","max_age":"1d"}`, 200, `[{"topic":"a*","max_age":"24h"},`, 3},
			{"set", `{"topic":"a*","max_age":"1d"}`, 200, `{"revision":4,`, 4},
			{"delete?topic=a*&channel=c", "", 404, "POLICY_NOT_FOUND: no such policy: a*/c", 4},
			{"delete?topic=a*&chanel=c", "", 400, `INVALID_REQUEST: unknown parameter \"chanel\"`, 4},
			{"delete", "", 400, "INVALID_POLICY: a topic or pattern is required", 4},
			{"delete?topic=a*&dry_run=yes", "", 400, "INVALID_ARG_DRY_RUN", 4},
			{"delete?topic=a*&if_revision=-1", "", 400, "INVALID_ARG_IF_REVISION", 4},
			{"delete?topic=a*&user=a%0Ab", "", 400, "INVALID_ARG_USER", 4},
			{"set?dry_run=true", "\ufeff" + `{"topic":"t","exempt":true}`, 200, `{"topic":"t","exempt":true}`, 4},
			{"set", "", 400, "INVALID_POLICY: the body must be one JSON object", 4},
			{"set", "null", 400, "INVALID_POLICY: the body must be one JSON object", 4},
			{"set", `{"topic":"t","exempt":true}{}`, 400, "INVALID_POLICY: the body must be one JSON object", 4},
			{"set", `{"topic":"t","max_dept":1}`, 400, `INVALID_POLICY: unknown field \"max_dept\"`, 4},
			{"set", `{"topic":"t","max_depth":"1"}`, 400, "INVALID_POLICY: max_depth must be a whole number such as 100, not the JSON string", 4},
			{"set", `{"topic":1}`, 400, "INVALID_POLICY: topic must be a string, not the JSON number", 4},
			{"set", `{"topic":"t","max_age":60}`, 400, `INVALID_POLICY: max_age must be a duration string such as \"90s\" or \"7d\", not the JSON number`, 4},
			{"set", `{"topic":"t","exempt":1}`, 400, "INVALID_POLICY: exempt must be true or false, not the JSON number", 4},
			{"set", `{"topic":"t","max_age":"1w"}`, 400, `INVALID_POLICY: \"1w\" is not a duration`, 4},
			{"set", `{"topic":"t","max_attempts":1}`, 400, "INVALID_POLICY: max-attempts requires", 4},
			{"set", strings.Repeat(" ", maxPolicyBody+1), 413, "BODY_TOO_BIG", 4},
			{"delete?topic=a.dead&user=bob", "", 200, `"policies":[{"topic":"a*","max_age":"24h"}]}`, 5},
		} {
			w := testkit.Post(h, "/policy/"+tt.path, tt.body)
			if revision := reg.View().PolicyRevision(); w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) || revision != tt.revision {
				t.Errorf("%s %.80s: got %d %s at revision %d, want %d with %s at %d", tt.path, tt.body, w.Code, w.Body, revision, tt.status, tt.want, tt.revision)
			}
		}

		var audit []string
		for _, n := range reg.View().Journal() {
			var e policyEvent
			if err := json.Unmarshal(n.Text, &e); err != nil || e.ID == 0 || e.Kind != "action" {
				t.Errorf("audit log entry %s: %v; want an action with an ID", n.Text, err)
			}
			audit = append(audit, fmt.Sprint(e.Action, " ", e.Previous != nil, " ", e.Policy != nil, ": ", e.Text))
		}
		const settings = "max-attempts=5 dead-letter-topic=a.dead max-depth=1 max-bytes=2 overflow=drop-oldest max-age=48h"
		if want := []string{
			"set_policy false true: a client at 192.0.2.1 set policy a.dead to exempt",
			"set_policy false true: ann set policy a* to " + settings,
			"set_policy true true: a client at 192.0.2.1 set policy a* to max-age=24h (was " + settings + ")",
			"set_policy true true: a client at 192.0.2.1 set policy a* to max-age=24h (was max-age=24h)",
			"delete_policy true false: bob deleted policy a.dead (was exempt)",
		}; !slices.Equal(audit, want) {
			t.Errorf("the audit log is\n%s\nwant\n%s", strings.Join(audit, "\n"), strings.Join(want, "\n"))
		}
	})
}

func TestPolicyChangeNeedsAQuorumOfCurrentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		for _, path := range []string{"/policy/set", "/policy/set?dry_run=true", "/policy/delete?topic=t"} {
			reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
			testkit.WantResponse(t, testkit.Post(h, path, `{"topic":"t","exempt":true}`), 503, "NO_QUORUM")
		}
		reg.Set(func(f *testkit.Registry) { f.Supported, f.Err = 7, nil })
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","exempt":true}`), 503, "OLDER_MEMBER")
		testkit.WantResponse(t, testkit.Request(h, "GET /policies"), 200, `{"revision":0,"policies":[]}`)
	})
}

// largestPolicy returns a policy with the longest encoding.
func largestPolicy(i int) policy.Policy {
	return policy.Policy{
		Selector: policy.Selector{Topic: fmt.Sprintf("%064d*", i), Channel: strings.Repeat("c", 64)}, MaxAttempts: policy.MaxAttempts,
		DeadLetterTopic: strings.Repeat("d", 64), MaxDepth: 1 << 62, MaxBytes: 1 << 62, Overflow: policy.DropOldest, MaxAge: policy.Duration(policy.MaxAge - 1),
	}
}

func TestLargestPolicyEventFitsTheAuditLog(t *testing.T) {
	p := largestPolicy(0)
	for _, char := range []string{`"`, "<", "\u2028"} {
		c := policyChange{selector: p.Selector, next: &p, user: strings.Repeat(char, maxUser/len(char))}
		if entry := newPolicyEvent(c, &p, author{true, strings.Repeat("\x01", 1000), strings.Repeat("f", 60)}, time.Now()).record().Entry; len(entry) > fsm.MaxEntry {
			t.Errorf("a user name of %q makes an entry of %d bytes, want at most %d", char, len(entry), fsm.MaxEntry)
		}
	}
}

func TestRestoreAddsAllMissingPoliciesOrNone(t *testing.T) {
	// viewOf returns a registry whose policies, "TOPIC" or "TOPIC>DEAD", were set at a time.
	viewOf := func(changed int64, rules string, more ...*fsmpb.Mutation) *fsm.View {
		update := new(fsmpb.UpdatePolicies)
		for rule := range strings.FieldsSeq(rules) {
			topic, dead, _ := strings.Cut(rule, ">")
			update.Set = append(update.Set, &fsmpb.Policy{Topic: topic, DeadLetterTopic: dead, MaxAge: 1e9})
		}
		r := fsm.New()
		r.Apply(1, 1, &fsmpb.Batch{Time: changed, Mutations: append(more, fsm.UpdatePolicies(update))})
		return r.View()
	}
	// deleting returns a registry with the given rules, whose audit log has the deletion of the policy of topic.
	deleting := func(topic, id, rules string) *fsm.View {
		event := newPolicyEvent(policyChange{selector: policy.Selector{Topic: topic}}, nil, author{}, time.Now())
		return viewOf(5, rules, fsm.Record(id, event.record().Entry))
	}
	backup := deleting("a", "old", "a>b c")
	for _, tt := range []struct {
		name     string
		now      *fsm.View
		cluster  string // of the backup: same, replaced by a recovery, or other
		restored string
		skipped  int
	}{
		{"new cluster", fsm.New().View(), "other", "a c", 0},
		{"existing policies remain", viewOf(9, "a x"), "other", "c", 0},
		{"nothing is missing", viewOf(9, "a c"), "same", "", 0},
		{"cycle", viewOf(9, "b>a"), "other", "", 2},
		{"deleted since", viewOf(9, "c"), "same", "", 1},
		{"all deleted since", viewOf(9, ""), "same", "", 2},
		{"deleted before a recovery", viewOf(9, ""), "replaced", "", 2},
		{"recovered from a member that lagged", viewOf(3, "c"), "replaced", "a", 0},
		{"deleted in a new cluster", deleting("a", "new", ""), "other", "", 2},
		{"another policy was deleted in a new cluster", deleting("x", "new", ""), "other", "a c", 0},
		{"set again before the backup", deleting("a", "old", ""), "other", "a c", 0},
		{"data directories from before the backup", viewOf(3, "c"), "same", "a", 0},
	} {
		plan := planRestore(tt.now, backup, tt.cluster != "same", tt.cluster == "replaced")
		plan.mutations = slices.DeleteFunc(plan.mutations, func(m *fsmpb.Mutation) bool { return m.GetRecord() != nil })
		if len(plan.SkippedPolicies) != tt.skipped {
			t.Errorf("%s: reports the skipped policies %v, want %d", tt.name, plan.SkippedPolicies, tt.skipped)
		}
		if got := strings.Join(plan.Policies, " "); got != tt.restored || plan.Skipped.Policies != tt.skipped || len(plan.mutations) != min(1, len(got)) {
			t.Errorf("%s: restores %q in %d mutations and skips %d; want %q in at most one, and %d skipped", tt.name, got, len(plan.mutations), plan.Skipped.Policies, tt.restored, tt.skipped)
		}
	}
}
