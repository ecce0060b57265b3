package nsqd

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/nsqtest"
	"nsqraft/nsqd/internal/lookup"
)

// Whatever keeps an nsqd from having copies is said in plain words, and with the right options
// there are copies: over TLS, with certificates on both sides, and with an auth server.
func TestWhyThereAreNoCopies(t *testing.T) {
	ca, other := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	for _, a := range []*nsqtest.Authority{ca, other} {
		a.Leaf("owner")
		a.Leaf("keeper")
	}
	ca.Leaf("elsewhere", func(c *x509.Certificate) { c.IPAddresses = nil })
	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		topic, known := map[string]string{"all": ".*", "orders": "^orders$"}[r.FormValue("secret")]
		if !known {
			http.Error(w, "who?", http.StatusForbidden)
			return
		}
		w.Write([]byte(grants(3600, `{"topic":"`+topic+`","channels":[".*"],"permissions":["publish"]}`)))
	}))
	defer auth.Close()
	secure := func(o *Options) {
		o.TLSCert, o.TLSKey, o.TLSRequired = ca.File("keeper.pem"), ca.File("keeper.key"), tlsRequiredTCPOnly
	}
	trusting := func(o *Options) { o.TLSRootCAFile = ca.File("ca.pem") }
	asking := func(o *Options) { o.AuthHTTPAddresses = []string{auth.URL} }
	secret := func(text string) func(*Options) { return func(o *Options) { o.CopiesAuthSecret = text } }
	both := func(all ...func(*Options)) func(*Options) {
		return func(o *Options) {
			for _, change := range all {
				change(o)
			}
		}
	}
	certified := func(a *nsqtest.Authority) func(*Options) {
		return func(o *Options) { o.TLSCert, o.TLSKey = a.File("owner.pem"), a.File("owner.key") }
	}
	verifying := func(o *Options) { o.TLSClientAuthPolicy = "require-verify"; trusting(o) }
	for _, tt := range []struct {
		name          string
		keeper, owner func(*Options)
		want          string // why there are no copies; "": there are
	}{
		{"TLS", secure, trusting, ""},
		{"TLS that the owner does not speak", secure, nil, "TLS required"},
		{"a certificate that the owner does not trust", secure, func(o *Options) { o.TLSRootCAFile = other.File("ca.pem") }, "certificate signed by unknown authority"},
		{"a certificate for another host", both(secure, func(o *Options) { o.TLSCert, o.TLSKey = ca.File("elsewhere.pem"), ca.File("elsewhere.key") }), trusting, "cannot validate certificate for 127.0.0.1"},
		{"certificates on both sides", both(secure, verifying), both(trusting, certified(ca)), ""},
		{"an owner without a certificate", both(secure, verifying), trusting, "certificate required"},
		{"an owner whose certificate is another's", both(secure, verifying), both(trusting, certified(other)), "certificate"},
		{"a secret", asking, secret("all"), ""},
		{"a secret over TLS", both(secure, asking), both(trusting, secret("all")), ""},
		{"no secret", asking, nil, "that nsqd uses an auth server; set --copies-auth-secret on this nsqd"},
		{"a wrong secret", asking, secret("x"), "AUTH failed"},
		{"a secret for some topics", asking, secret("orders"), `AUTH failed for KEEP on "payments"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &pair{t: t}
			p.keeper = p.start(tt.keeper)
			p.owner = p.start(func(o *Options) {
				o.Copies = 2
				if tt.owner != nil {
					tt.owner(o)
				}
			})
			topic, _ := p.queue(p.owner, "payments", "c")
			if tt.want == "" {
				p.whole()
				p.publish(topic, 0, 10, 0)
				if got := p.take(); got != 10 {
					t.Errorf("%d messages were taken over", got)
				}
				return
			}
			p.publish(topic, 0, 10, 0)
			p.says(tt.want)
		})
	}
}

// The id of an owner names what its keeper has. One that is missing is made anew, but not one that is wrong.
func TestFileWithTheOwnersID(t *testing.T) {
	path := filepath.Join(t.TempDir(), "copies.id")
	for _, tt := range []struct{ text, id string }{ // no id: an error
		{"", "FRESH"}, {" \r\n", "FRESH"}, {"ABC234\r\n", "ABC234"}, {"../../x", ""}, {"TWO IDS", ""}, {"queue1", ""},
	} {
		if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		id, err := ownerID(path, "FRESH")
		if id != tt.id || (err == nil) != (id != "") || err != nil && !strings.HasPrefix(err.Error(), path+" does not contain a valid replication ID") {
			t.Errorf("%q: %q, %v, want %q", tt.text, id, err, tt.id)
		}
		want := tt.text
		if id == "FRESH" {
			want = id
		}
		if now, err := os.ReadFile(path); err != nil || string(now) != want {
			t.Errorf("%q has become %q, %v", tt.text, now, err)
		}
	}
}

// says waits until the owner says why there are no copies. It is ready unless publishers are refused for that.
func (p *pair) says(want string) {
	p.t.Helper()
	p.eventually("the owner says "+want, func() bool {
		text, err := apiOf(p.t, p.owner).readyz(nil)
		ready := p.owner.opts.CopiesRequired == 1
		return (err == nil) == ready && !p.owner.ownCopies().Complete && strings.Contains(fmt.Sprint(text, err), want)
	})
}

// Registries that know nothing of copies are stock's, or another cluster's. What a keeper
// has is delivered when somebody says so.
func TestCopiesThatNoRegistryKnows(t *testing.T) {
	p := &pair{t: t}
	p.keeper = p.start(nil)
	p.owner = p.start(func(o *Options) { o.Copies, o.TakeoverAfter = 2, 100*time.Millisecond })
	p.whole()
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 10, 0)
	p.keeper.registry = func(string, string, url.Values, any) error {
		return &lookup.StatusError{Addr: "registry", Status: 404, Text: "NO_COPIES"}
	}
	p.owner.stop()
	kept := func() string { return p.keeper.keeper.List()[0].Problem }
	p.eventually("the keeper says why it does not deliver", func() bool { return strings.Contains(kept(), "another cluster") })
	if got := p.take(); got != 10 {
		t.Errorf("%d messages were taken over", got)
	}
}

// A keeper that cannot write is left, and nothing is missing on the owner.
func TestKeeperThatCannotWrite(t *testing.T) {
	p := newPair(t, nil)
	folder := p.keeper.opts.DataPath + "/copies"
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(folder, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	topic, c := p.queue(p.owner, "new", "c")
	p.publish(topic, 0, 10, 0)
	p.says("not a directory")
	if got, _ := p.consume(c, 10, all); !slices.Equal(got, numbered(0, 10)) {
		t.Errorf("the owner delivers %q", got)
	}
}

// What is deleted while the keeper is away is not delivered after it is back.
func TestDeletedWhileTheKeeperIsAway(t *testing.T) {
	p := newPair(t, nil)
	topic, _ := p.queue(p.owner, "t", "gone")
	p.queue(p.owner, "t", "kept")
	other, _ := p.queue(p.owner, "other", "c")
	p.publish(topic, 0, 10, 0)
	p.publish(other, 0, 10, 0)
	if err := p.keeper.Close(); err != nil {
		t.Fatal(err)
	}
	p.eventually("the owner has noticed", func() bool { return p.owner.sender.Epoch() == 0 })
	if err := topic.DeleteChannel("gone"); err != nil {
		t.Fatal(err)
	}
	if err := p.owner.DeleteTopic("other"); err != nil {
		t.Fatal(err)
	}
	folder := p.keeper.opts.DataPath
	p.keeper = p.start(func(o *Options) { o.DataPath = folder })
	p.whole()
	if got := p.take(); got != 10 || p.keeper.FindTopic("other") != nil {
		t.Errorf("%d messages were taken over", got)
	}
}

// Two nsqds with one data path, as cloned hosts have, do not mix their copies.
func TestCopiedDataPath(t *testing.T) {
	p := newPair(t, nil)
	first, folder := p.owner, p.killed()
	p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
	p.says("was a data path copied?")
	if _, complete := first.sender.Keeper(); !complete {
		t.Error("the first has no copies any more")
	}
}
