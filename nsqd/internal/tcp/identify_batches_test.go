package tcp

import (
	"encoding/json"
	"net/http"
	"os"
	"testing"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func askAdvice(topic string) string {
	return testkit.Identify(`"feature_negotiation":true,"publish_topic":"` + topic + `"`)
}

// adviceIn returns the JSON value of batch_publishes in an IDENTIFY response, or "" if it is absent.
func adviceIn(t testing.TB, response string) string {
	t.Helper()
	var keys map[string]json.RawMessage
	if err := json.Unmarshal([]byte(response), &keys); err != nil {
		t.Fatalf("%s: %v", response, err)
	}
	return string(keys["batch_publishes"])
}

func wantAdvice(p *testkit.Peer, topic, want string) {
	p.T.Helper()
	p.Send(askAdvice(topic))
	_, response, err := p.Frame()
	if err != nil {
		p.T.Fatal(err)
	}
	if got := adviceIn(p.T, string(response)); got != want {
		p.T.Errorf("topic %q: batch_publishes is %q, want %q", topic, got, want)
	}
}

func TestIdentifyAdvisesBatchesOnlyWhereTheyShareAnFsyncAndLoseNothing(t *testing.T) {
	wantAdvice(testkit.Dial(t, startServer(t, unsynced)), "t", "")

	s := startServer(t, func(o *options.Options) { o.SyncEvery = 1 })
	for _, sub := range [][2]string{{"durable", "c"}, {"tailed", "c"}, {"tailed", "c#ephemeral"}, {"stored#ephemeral", "c"}} {
		testkit.Dial(t, s, testkit.Sub(sub[0], sub[1])).Want("OK")
	}
	p := testkit.Dial(t, s)
	for topic, want := range map[string]string{
		"":                 "",
		"not valid":        "",
		"new":              "true",
		"durable":          "true",
		"tailed":           "false",
		"new#ephemeral":    "false",
		"stored#ephemeral": "true",
	} {
		wantAdvice(p, topic, want)
	}
}

func TestBatchAdviceRequiresTheAuthServersPermission(t *testing.T) {
	secured := func(o *options.Options) { o.SyncEvery, o.AuthHTTPAddresses = 1, []string{"auth:1"} }
	testkit.InLab(t, secured, func(l *testkit.Lab) {
		l.Auth().HTTP.Transport = testkit.RoundTrip(func(*http.Request) (*http.Response, error) {
			return testkit.Respond(200, testkit.Grants(60, `{"topic":"^orders$","channels":[".*"],"permissions":["publish"]}`))
		})
		p := l.Dial()
		wantAdvice(p, "orders", "")

		p.Send(testkit.AuthCommand("s"))
		p.Want(testkit.Authed)
		wantAdvice(p, "orders", "true")
		wantAdvice(p, "payments", "")
	})
}

func TestBatchAdviceRequiresTLS(t *testing.T) {
	s, _ := testkit.OpenSecured(t, func(o *options.Options) { o.SyncEvery, o.TLSRequired = 1, options.TLSRequiredForAll })
	wantAdvice(testkit.Dial(t, s), "orders", "")
}

func TestBatchAdviceRequiresTheTopicPermission(t *testing.T) {
	const users = "enforce_topic_permissions = true\n[users.shop]\nrole = 'publisher'\ncertificate = 'publisher'\npublish = ['orders']\n"
	s, ca := testkit.OpenSecured(t, func(o *options.Options) {
		o.SyncEvery = 1
		if err := os.WriteFile(o.AuthFile, []byte(users), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	conn := testkit.DialTLS(t, s, testkit.Presenting(ca, "publisher"))
	for topic, want := range map[string]string{"orders": "true", "payments": ""} {
		if got := adviceIn(t, testkit.Exchange(t, conn, askAdvice(topic))); got != want {
			t.Errorf("topic %s: batch_publishes is %q, want %q", topic, got, want)
		}
	}
}
