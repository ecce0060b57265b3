package nsqadmin

import (
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/nsqtest"
	"nsqraft/internal/nsqtest/lookupdtest"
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
		t.Fatalf("status %d from another site, %d for an operator and %d for an admin", foreign, operator, own)
	}
	in.await("/api/policies", "the policy", has(`"policies":[{"topic":"logs.*","max_bytes":1024,"overflow":"reject"}],"not_enforced_by":[]`))
	in.await("/api/activity", "nsqlookupd's entry", has(`"text":"a set policy logs.* to `))
	if got := in.get("/api/activity"); strings.Count(got.body, `"set_policy"`) != 1 {
		t.Errorf("want one entry in %s", got.body)
	}
}

func TestPoliciesAPIWithoutLookupd(t *testing.T) {
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
	if got := in.get("/api/policies"); got.status != http.StatusBadGateway {
		t.Errorf("%d %s", got.status, got.body)
	}
}
