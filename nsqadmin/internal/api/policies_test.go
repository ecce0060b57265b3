package api_test

import (
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestPolicyIsStoredAndAuditedOnce(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses, o.AuthFile = []string{l.HTTP}, testkit.UsersFile(t, `anonymous = "viewer"`)
		})
		in.Await("/api/policies", "no policies", testkit.Contains(`"policies":[]`))
		post := func(site string, as func(*http.Request)) int {
			return in.Do("POST", "/policies", "action=set&topic=logs.*&max_bytes=1KiB&confirmed=1", as, func(r *http.Request) {
				r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
				r.Header.Set("Sec-Fetch-Site", site)
			}).Status
		}
		admin := testkit.WithPassword("a", "secret")
		if foreign, operator, own := post("cross-site", admin), post("same-origin", testkit.WithToken("token")), post("same-origin", admin); foreign != 403 || operator != 403 || own != 303 {
			t.Fatalf("status %d from another site, %d for an operator and %d for an admin; want 403, 403 and 303", foreign, operator, own)
		}
		in.Await("/api/policies", "the policy", testkit.Contains(`"policies":[{"topic":"logs.*","max_bytes":1024,"overflow":"reject"}],"not_enforced_by":[]`))
		in.Await("/api/activity", "nsqlookupd's entry", testkit.Contains(`"text":"a set policy logs.* to `))
		if got := in.Get("/api/activity"); strings.Count(got.Body, `"set_policy"`) != 1 {
			t.Errorf("the audit log is %s, want one set_policy entry", got.Body)
		}
	})
}

func TestPolicyChangeFollowsAChangeSinceTheLastPoll(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{l.HTTP} })
		in.Await("/api/policies", "no policies", testkit.Contains(`"policies":[]`))
		for range 3 {
			resp, err := nsqtest.HTTPClient(t).Post("http://"+l.HTTP+"/policy/set", "application/json", strings.NewReader(`{"topic":"jobs","max_depth":1}`))
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			got := in.Do("POST", "/policies", "action=delete&topic=jobs&confirmed=1", func(r *http.Request) {
				r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			})
			if resp.StatusCode != http.StatusOK || got.Status != http.StatusSeeOther {
				t.Fatalf("status %d for the new policy and %d for its deletion, want 200 and 303", resp.StatusCode, got.Status)
			}
		}
	})
}

func TestPoliciesAreAnErrorIfNoLookupdResponds(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
		if got := in.Get("/api/policies"); got.Status != http.StatusBadGateway {
			t.Errorf("got %d %s, want 502", got.Status, got.Body)
		}
	})
}
