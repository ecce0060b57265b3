package nsqadmin

import (
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func TestPolicyIsStoredAndAuditedOnce(t *testing.T) {
	t.Parallel()
	l := lookupdtest.Start(t)
	in := start(t, func(o *Options) {
		o.LookupdHTTPAddresses, o.AuthFile = []string{l.HTTP}, usersFile(t, `anonymous = "viewer"`)
	})
	in.await("/api/policies", "no policies", has(`"policies":[]`))
	post := func(site string, as func(*http.Request)) int {
		return in.ask("POST", "/policies", "action=set&topic=logs.*&max_bytes=1KiB&confirmed=1", as, func(r *http.Request) {
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.Header.Set("Sec-Fetch-Site", site)
		}).status
	}
	admin := withPassword("a", "secret")
	if foreign, operator, own := post("cross-site", admin), post("same-origin", withToken("token")), post("same-origin", admin); foreign != 403 || operator != 403 || own != 303 {
		t.Fatalf("status %d from another site, %d for an operator and %d for an admin; want 403, 403 and 303", foreign, operator, own)
	}
	in.await("/api/policies", "the policy", has(`"policies":[{"topic":"logs.*","max_bytes":1024,"overflow":"reject"}],"not_enforced_by":[]`))
	in.await("/api/activity", "nsqlookupd's entry", has(`"text":"a set policy logs.* to `))
	if got := in.get("/api/activity"); strings.Count(got.body, `"set_policy"`) != 1 {
		t.Errorf("the audit log is %s, want one set_policy entry", got.body)
	}
}

func TestPolicyChangeFollowsAChangeSinceTheLastPoll(t *testing.T) {
	t.Parallel()
	l := lookupdtest.Start(t)
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{l.HTTP} })
	in.await("/api/policies", "no policies", has(`"policies":[]`))
	for range 3 {
		resp, err := http.Post("http://"+l.HTTP+"/policy/set", "application/json", strings.NewReader(`{"topic":"jobs","max_depth":1}`))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		got := in.ask("POST", "/policies", "action=delete&topic=jobs&confirmed=1", func(r *http.Request) {
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		})
		if resp.StatusCode != http.StatusOK || got.status != http.StatusSeeOther {
			t.Fatalf("status %d for the new policy and %d for its deletion, want 200 and 303", resp.StatusCode, got.status)
		}
	}
}

func TestPoliciesAreAnErrorIfNoLookupdResponds(t *testing.T) {
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
	if got := in.get("/api/policies"); got.status != http.StatusBadGateway {
		t.Errorf("got %d %s, want 502", got.status, got.body)
	}
}
