package queue

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

// documentFrom returns the body of a successful request for a policy.Document.
func (s *subscribedServer) documentFrom(method, addr, path, body string) string {
	s.t.Helper()
	req, err := http.NewRequest(method, "http://"+addr+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	resp, err := s.client().Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	document, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s %s: %s %s, %v", method, path, resp.Status, document, err)
	}
	return string(document)
}

func TestPoliciesFollowTheRegistryAndSurviveRestarts(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		enforced := func() string { return s.documentFrom("GET", s.HTTPAddr().String(), "/policies", "") }
		change := func(path, body string) string {
			t.Helper()
			want := s.documentFrom("POST", s.lookupd.HTTP, path, body)
			testkit.Eventually(t, "the nsqd enforces "+want, func() bool { return enforced() == want })
			return want
		}
		s.restart()
		if got := enforced(); got != `{"revision":0,"policies":[]}` {
			t.Errorf("a new nsqd enforces %s, want no policies", got)
		}
		s.restart()
		if _, err := os.Stat(filepath.Join(s.dir, "nsqd.policies.json")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("before the first change, stat of the policy file returned %v, want no file", err)
		}

		change("/policy/set", `{"topic":"gone","max_age":"1h"}`) // the nsqd has no topic
		change("/policy/set", `{"topic":"t*","max_depth":10}`)
		want := change("/policy/delete?topic=gone", "")
		s.lookupd.Close()
		s.restart()
		if got, p := enforced(), s.env.policies.Load().Resolve("t", ""); got != want || p == nil || p.MaxDepth != 10 {
			t.Errorf("without an nsqlookupd, the nsqd reports %s and applies %+v; want %s", got, p, want)
		}

		s.lookupd.reopen()
		s.restart()
		s.onNSQD("/topic/create", "")
		s.want("")
		if got := enforced(); got != want {
			t.Errorf("an empty registry has changed the policies to %s", got)
		}
		change("/policy/set", `{"topic":"u","exempt":true}`)
		change("/policy/delete?topic=u", "")
	})
}
