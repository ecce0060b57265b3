package tcp

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestAuthQueryHasUpstreamsParameters(t *testing.T) {
	for method, want := range map[string]string{"get": "GET /auth", "post": "POST /auth"} {
		testkit.InAuthLab(t, method, []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
			f.SetResponse("auth:1", 200, testkit.Grants(60, testkit.Everything))
			p := l.Dial(testkit.AuthCommand("s3cr&t ü"))
			p.Want(testkit.Authed)
			if f.Path != want {
				t.Errorf("the request was %s, want %s", f.Path, want)
			}
			if got := f.Values.Encode(); got != "common_name=&remote_ip=peer&secret=s3cr%26t+%C3%BC&tls=false" {
				t.Errorf("%s sent the parameters %s, want the client's address, secret and TLS state", method, got)
			}
			p.Send(testkit.Pub("t#ephemeral", "m") + testkit.Sub("t#ephemeral", "c"))
			p.Want("OK", "OK")
			c := l.Channel("t#ephemeral", "c").Clients[0]
			if !c.Authed || c.AuthIdentity != "me" || c.AuthIdentityURL != "http://me" {
				t.Errorf("the client's stats are %+v, want the identity me", c)
			}
		})
	}
	// A full URL keeps its path and query.
	testkit.InAuthLab(t, "get", []string{"http://auth:1/deep/path?x=1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.SetResponse("auth:1", 200, testkit.Grants(60, testkit.Everything))
		l.Dial(testkit.AuthCommand("s")).Want(testkit.Authed)
		if f.Path != "GET /deep/path" || f.Values.Get("x") != "1" || f.Values.Get("secret") != "s" {
			t.Errorf("the request was %s %v, want the configured path and query with the secret", f.Path, f.Values)
		}
	})
}

func TestCommandsRequireAUTHFirst(t *testing.T) {
	testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.SetResponse("auth:1", 200, testkit.Grants(60, testkit.Everything))
		for input, want := range map[string]string{
			testkit.Pub("t", "m"):      "E_AUTH_FIRST AUTH required before PUB",
			testkit.MPub("t", "m"):     "E_AUTH_FIRST AUTH required before MPUB",
			testkit.DPub("t", "", "m"): "E_AUTH_FIRST AUTH required before DPUB",
			testkit.Sub("t", "c"):      "E_AUTH_FIRST AUTH required before SUB",
		} {
			p := l.Dial(input)
			p.Want(want)
			p.WantClosed()
		}
		if n := negotiate(l.Dial(), `"client_id":"x"`); !n.AuthRequired {
			t.Error("auth_required is false")
		}
		p := l.Dial(testkit.AuthCommand("s"), testkit.AuthCommand("s"))
		p.Want(testkit.Authed, "E_INVALID AUTH already set")
		p.WantClosed()
		for input, want := range map[string]string{
			"AUTH\n\x00\x00\x00\x00": "E_BAD_BODY AUTH invalid body size 0",
			"AUTH\n\xff\xff\xff\xfe": "E_BAD_BODY AUTH invalid body size -2",
			"AUTH\n\x7f\xff\xff\xff": "E_BAD_BODY AUTH body too big 2147483647 > 5242880",
		} {
			p := l.Dial(input)
			p.Want(want)
			p.WantClosed()
		}
		if serverOf(l.TCP).queues.FindTopic("t") != nil {
			t.Error("an unauthenticated client created a topic")
		}
	})
}

func TestAuthorizationsRestrictPublishAndSubscribe(t *testing.T) {
	for _, tt := range []struct {
		authorization string
		refused       []string // of PUB, MPUB, DPUB and SUB
	}{
		{testkit.Everything, nil},
		{`{"topic":"t","channels":[".*"],"permissions":["publish"]}`, []string{"SUB"}},
		{`{"topic":"t","channels":[".*"],"permissions":["subscribe"]}`, []string{"PUB", "MPUB", "DPUB"}},
		{`{"topic":"other","channels":[".*"],"permissions":["subscribe","publish"]}`, []string{"PUB", "MPUB", "DPUB", "SUB"}},
		// As in upstream, the expressions are not anchored.
		{`{"topic":"opi","channels":["h"],"permissions":["subscribe","publish"]}`, []string{"PUB", "MPUB", "DPUB"}},
		{`{"topic":"^topic$","channels":["^chan$"],"permissions":["subscribe","publish"]}`, []string{"PUB", "MPUB", "DPUB"}},
		{`{"topic":"^opi$","channels":[".*"],"permissions":["subscribe","publish"]}`, []string{"PUB", "MPUB", "DPUB", "SUB"}},
		{`{"topic":"topic","channels":["other"],"permissions":["subscribe"]},{"topic":"x","channels":[""],"permissions":["publish"]}`, []string{"PUB", "MPUB", "DPUB", "SUB"}},
		{`{"topic":"topic","channels":[],"permissions":["subscribe","publish"]}`, []string{"PUB", "MPUB", "DPUB", "SUB"}},
	} {
		testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
			f.SetResponse("auth:1", 200, testkit.Grants(60, tt.authorization))
			for command, input := range map[string]string{
				"PUB": testkit.Pub("topic#ephemeral", "m"), "MPUB": testkit.MPub("topic#ephemeral", "m"), "DPUB": testkit.DPub("topic#ephemeral", "0", "m"),
				"SUB": testkit.Sub("topic#ephemeral", "chan"),
			} {
				if strings.Contains(tt.authorization, "topic$") {
					input = strings.ReplaceAll(input, "#ephemeral", "")
				}
				p := l.Dial(testkit.AuthCommand("s"), input)
				if _, payload, err := p.Frame(); err != nil || !strings.Contains(string(payload), `"identity":"me"`) {
					t.Fatalf("%s: AUTH got %q, %v", tt.authorization, payload, err)
				}
				if _, payload, err := p.Frame(); err != nil {
					t.Errorf("%s: %s: %v", tt.authorization, command, err)
				} else if got, want := string(payload) == "OK", !slices.Contains(tt.refused, command); got != want {
					t.Errorf("%s: %s returned %q, want success: %t", tt.authorization, command, payload, want)
				} else if !got && !strings.HasPrefix(string(payload), "E_UNAUTHORIZED AUTH failed for "+command+` on "topic`) {
					t.Errorf("%s: %s returned %q, want E_UNAUTHORIZED", tt.authorization, command, payload)
				}
			}
		})
	}
}

// After its TTL, an authorization is queried again, and the new response applies.
func TestAuthIsQueriedAgainAfterItsTTL(t *testing.T) {
	testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.SetResponse("auth:1", 200, testkit.Grants(10, testkit.Everything))
		p := l.Dial(testkit.AuthCommand("s"))
		p.Want(testkit.Authed)
		input := func(want string, asked int) {
			t.Helper()
			p.Send(testkit.Pub("t#ephemeral", "m"))
			p.Want(want)
			if len(f.Queried) != asked {
				t.Errorf("%d queries, want %d", len(f.Queried), asked)
			}
		}
		input("OK", 1)
		time.Sleep(10*time.Second - time.Nanosecond)
		input("OK", 1)
		time.Sleep(time.Nanosecond)
		input("OK", 2)
		if f.Values.Get("secret") != "s" {
			t.Errorf("the second query had %q, want the same secret", f.Values)
		}
		time.Sleep(9 * time.Second)
		input("OK", 2)
		f.SetResponse("auth:1", 200, testkit.Grants(10, `{"topic":"other","channels":[".*"],"permissions":["publish"]}`))
		time.Sleep(time.Second)
		input(`E_UNAUTHORIZED AUTH failed for PUB on "t#ephemeral" ""`, 3)
		p.WantClosed()

		f.SetResponse("auth:1", 200, testkit.Grants(10, testkit.Everything))
		p = l.Dial(testkit.AuthCommand("s"))
		p.Want(testkit.Authed)
		f.SetResponse("auth:1", 403, "no longer")
		time.Sleep(time.Minute)
		input("E_AUTH_FAILED AUTH failed", 5)
		p.WantClosed()

		// As in upstream, a subscribed consumer is not checked again.
		f.SetResponse("auth:1", 200, testkit.Grants(10, testkit.Everything))
		c := l.Dial(testkit.AuthCommand("s"), testkit.Sub("t#ephemeral", "c"), "RDY 1\n")
		c.Want(testkit.Authed, "OK")
		f.SetResponse("auth:1", 403, "no longer")
		for range 2 {
			c.Fin(c.Message())
		}
	})
}

func TestInvalidAuthResponsesFailAUTH(t *testing.T) {
	huge := testkit.Grants(60, strings.Repeat(testkit.Everything+",", 1<<20/len(testkit.Everything))+testkit.Everything)
	for name, answer := range map[string]struct {
		code int
		body string
		want string // "" means E_AUTH_FAILED
	}{
		"no TTL":              {200, testkit.Grants(0, testkit.Everything), ""},
		"a TTL below 0":       {200, testkit.Grants(-1, testkit.Everything), ""},
		"a huge TTL":          {200, testkit.Grants(1<<62, testkit.Everything), testkit.Authed},
		"a TTL out of range":  {200, `{"ttl":1e99}`, ""},
		"unknown permissions": {200, testkit.Grants(60, `{"topic":".*","channels":[".*"],"permissions":["publish","admin"]}`), ""},
		"a bad topic":         {200, testkit.Grants(60, `{"topic":"(","channels":[".*"],"permissions":["publish"]}`), ""},
		"a bad channel":       {200, testkit.Grants(60, `{"topic":".*","channels":["["],"permissions":["publish"]}`), ""},
		"no JSON":             {200, "<html>", ""},
		"nothing":             {200, "", ""},
		"no grants":           {200, testkit.Grants(60, ""), "E_UNAUTHORIZED AUTH no authorizations found"},
		"403":                 {403, testkit.Grants(60, testkit.Everything), ""},
		"500":                 {500, "", ""},
		"302":                 {302, "", ""},
		"more than 1 MiB":     {200, huge, ""},
	} {
		testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
			f.SetResponse("auth:1", answer.code, answer.body)
			p := l.Dial(testkit.AuthCommand("s"))
			want := answer.want
			if want == "" {
				want = "E_AUTH_FAILED AUTH failed"
			}
			_, payload, err := p.Frame()
			if err != nil || string(payload) != want {
				t.Errorf("%s: got %q, %v, want %q", name, payload, err, want)
			}
			if want != testkit.Authed {
				p.WantClosed()
			}
		})
	}
}

// endless is a response body that never ends.
type endless struct{ read *int }

func (e endless) Read(p []byte) (int, error) { *e.read += len(p); return len(p), nil }

func TestEndlessAuthResponseIsCutOff(t *testing.T) {
	testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		var read int
		f.Answers["auth:1"] = func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: 200, Body: io.NopCloser(endless{&read})}, nil
		}
		p := l.Dial(testkit.AuthCommand("s"))
		p.Want("E_AUTH_FAILED AUTH failed")
		p.WantClosed()
		if read > 4<<20 {
			t.Errorf("%d bytes of the response were read, want at most 4 MiB", read)
		}
	})
}

// An auth server that hangs or is down delays the client by at most the request timeout. The next server is then
// queried.
func TestHungAuthServerTimesOut(t *testing.T) {
	hang := func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	testkit.InAuthLab(t, "get", []string{"hung:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.Answers["hung:1"] = hang
		p, begun := l.Dial(testkit.AuthCommand("s")), time.Now()
		p.Want("E_AUTH_FAILED AUTH failed")
		testkit.Elapsed(t, begun, l.Options.HTTPRequestTimeout, "the failure")
		p.WantClosed()
	})
	testkit.InAuthLab(t, "get", []string{"hung:1", "down:1", "good:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.Answers["hung:1"] = hang
		f.Answers["down:1"] = func(*http.Request) (*http.Response, error) { return nil, errors.New("refused") }
		f.SetResponse("good:1", 200, testkit.Grants(60, testkit.Everything))
		for range 20 { // the first server is chosen at random
			begun := time.Now()
			p := l.Dial(testkit.AuthCommand("s"))
			p.Want(testkit.Authed)
			if d := time.Since(begun); d > l.Options.HTTPRequestTimeout {
				t.Errorf("AUTH took %v, want at most %v", d, l.Options.HTTPRequestTimeout)
			}
			p.Conn.Close()
		}
	})
	// Close does not wait for the query.
	testkit.InAuthLab(t, "get", []string{"hung:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.Answers["hung:1"] = hang
		l.Dial(testkit.AuthCommand("s"))
		synctest.Wait()
		begun := time.Now()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		testkit.Elapsed(t, begun, 0, "closed")
	})
}

func TestAuthQueryHasTheCertificatesCommonName(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	a.Leaf("client")
	trust := testkit.Trusting(t, a)
	trust.Certificates = append(trust.Certificates, a.Pair("client"))
	testkit.InLab(t, func(o *options.Options) {
		o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.TLSClientAuthPolicy = a.File("nsqd.pem"), a.File("nsqd.key"), a.File("ca.pem"), "require-verify"
		o.AuthHTTPAddresses = []string{"auth:1"}
	}, func(l *testkit.Lab) {
		f := &testkit.FakeAuth{Answers: make(map[string]func(*http.Request) (*http.Response, error))}
		l.Auth().HTTP.Transport = f
		f.SetResponse("auth:1", 200, testkit.Grants(60, testkit.Everything))
		p := l.Dial()
		negotiate(p, `"tls_v1":true`)
		if err := handshake(p, trust); err != nil {
			t.Fatal(err)
		}
		p.Want("OK")
		p.Send(testkit.AuthCommand("s"))
		p.Want(testkit.Authed)
		if f.Values.Get("tls") != "true" || f.Values.Get("common_name") != "client" {
			t.Errorf("the query had %v, want tls=true and common_name=client", f.Values)
		}
	})
}
