package main

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

func TestPolicyCommandsTolerateSettingsOfANewerVersion(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		// Without its unknown setting, the policy of dead is empty, and the pattern forms a cycle.
		const policies = `{"revision":7,"policies":[{"topic":"*","max_attempts":3,"dead_letter_topic":"dead"},{"topic":"dead","max_rate":5},
		{"topic":"jobs.*","max_depth":9,"max_rate":5},{"topic":"logs","max_depth":9,"overflow":"drop-newest"}]}`
		answers := map[string]string{
			"/topics": `{"topics":[]}`, "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`,
			"/policies": policies, "/policy/set": policies, "/policy/delete": policies,
		}
		lookupd := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if answers[r.URL.Path] == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, answers[r.URL.Path])
		}))
		for _, tt := range []struct {
			command, want string
			refused       bool
		}{
			{"ls", "policy dead has settings from a newer version: max-rate", false},
			{"show logs", "--overflow=drop-newest", false},
			{"set orders --max-depth=5", "new: --max-depth=5", false},
			{"rm jobs.* --yes", "new: none", false},
			{"set dead --max-depth=5", "would lose", true},
			{"update jobs.* --max-depth=5", "would lose", true},
			{"update jobs.mail --max-depth=5", "would lose", true},
		} {
			var out bytes.Buffer
			args := strings.Fields("policy " + tt.command + " --timeout=1m --lookupd-http-address=" + lookupd.URL)
			code := runInTest(t.Context(), t, args, strings.NewReader(""), &out, &out, noEnvironment)
			if (code != exitOK) != tt.refused || !strings.Contains(out.String(), tt.want) {
				t.Errorf("policy %s: exit code %d, want %q in:\n%s", tt.command, code, tt.want, &out)
			}
		}
	})
}
