package access

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/seeded"
)

const (
	enforce  = EnforceKey + " = true\n"
	shopUser = "[users.shop]\ncertificate = 'shop'\n"
	shopFile = enforce + shopUser + "role = 'publisher'\n"
)

func topicGuard(t *testing.T, text string) (*Guard, error) {
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return NewGuard(GuardConfig{File: file, Daemon: "nsqd", ServesTopics: true, Log: hclog.NewNullLogger()})
}

func TestInvalidTopicPermissionsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		shopFile + "publish = ['*.eu']":                 `user shop: publish: pattern "*.eu" has a * before its end`,
		shopFile + "subscribe = ['orders/billing']":     `user shop: subscribe: "orders/billing" is not a topic or pattern`,
		shopFile + "publish = ['']":                     "a topic or pattern is required",
		shopFile + "publish = 'orders'":                 "users.shop.publish",
		shopFile + "consume = ['orders']":               "unknown key users.shop.consume",
		shopUser + "role = 'viewer'\nsubscribe = ['a']": "require role publisher, also for consumers",
		shopUser + "role = 'operator'\npublish = []":    "role operator has access to all topics",
		shopUser + "role = 'publisher'\n" + enforce:     "to the first line of the file",
		enforce + "anonymous = 'publisher'":             "anonymous clients cannot have role publisher",
	} {
		if _, err := topicGuard(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestAllowedPublishesDoNotAllocate(t *testing.T) {
	token := strings.Repeat("t", 64)
	g, err := topicGuard(t, shopFile+fmt.Sprintf("publish = ['a', 'logs.*']\ntoken_sha256 = '%x'", sha256.Sum256([]byte(token))))
	if err != nil {
		t.Fatal(err)
	}
	certificate := &x509.Certificate{DNSNames: []string{"shop"}}
	plain, withToken := httptest.NewRequest("POST", "/pub", nil), httptest.NewRequest("POST", "/pub", nil)
	withToken.Header.Set("Authorization", "Bearer "+token)
	var checker TopicChecker
	for name, check := range map[string]func() *TopicDenial{
		"TCP": func() *TopicDenial {
			return checker.Check(g, Credentials{Certificate: certificate}, Publish, "logs.web")
		},
		"HTTP certificate": func() *TopicDenial { return g.CheckPublish(plain, certificate, "logs.web") },
		"HTTP token":       func() *TopicDenial { return g.CheckPublish(withToken, certificate, "logs.web") },
	} {
		var denial *TopicDenial
		if n := testing.AllocsPerRun(100, func() { denial = check() }); n != 0 || denial != nil {
			t.Errorf("%s: %v allocations, denial %v", name, n, denial)
		}
	}
}

// One checker sees random files, refused reloads and changing certificates. path.Match is the model.
func TestTopicCheckerFollowsRandomReloads(t *testing.T) {
	g, err := topicGuard(t, shopFile)
	if err != nil {
		t.Fatal(err)
	}
	random := seeded.Rand(t, 1, 2)
	topics := []string{"a", "ab", "a.b", "A", "b", "a#ephemeral"}
	patterns := append([]string{"*", "a*", "a.*"}, topics...)
	certificates := []*x509.Certificate{{DNSNames: []string{"shop"}}, {DNSNames: []string{"other"}}, nil}
	pick := func(from []string) string { return from[random.IntN(len(from))] }

	var checker TopicChecker
	var applied map[Action]string
	for range 200 {
		next := map[Action]string{Publish: pick(patterns), Subscribe: pick(patterns)}
		text := shopFile + fmt.Sprintf("publish = [%q]\nsubscribe = [%q]", next[Publish], next[Subscribe])
		opens := random.IntN(4) == 0
		if opens {
			text = strings.TrimPrefix(text, enforce)
		} else {
			applied = next
		}
		if err := os.WriteFile(g.config.File, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := g.Reload(); (err != nil) != opens {
			t.Fatalf("reload of %q: %v", text, err)
		}

		for range 20 {
			who, action, topic := random.IntN(3), actions[random.IntN(2)], pick(topics)
			matches, _ := path.Match(applied[action], topic)
			if denial := checker.Check(g, Credentials{Certificate: certificates[who]}, action, topic); (denial == nil) != (who == 0 && matches) {
				t.Fatalf("%s to %s with certificate %d and %v: denial %v", action, topic, who, applied, denial)
			}
		}
	}
}

func TestDenialNamesAnUnknownTokenBehindAProxy(t *testing.T) {
	g, err := topicGuard(t, enforce+"[users.proxy]\ncertificate = 'proxy'\nrole = 'viewer'")
	if err != nil {
		t.Fatal(err)
	}
	const want = "role publisher is required, but proxy has role viewer, and the token is unknown"
	if err := g.Check(Credentials{"mistyped", &x509.Certificate{DNSNames: []string{"proxy"}}}, Publisher); err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestFileWithoutAnonymousAccessClosesTheTCPPort(t *testing.T) {
	const user, open = shopUser + "role = 'publisher'\n", EnforceKey + " = false\n"
	tests := []struct {
		file                    string
		certificate, authServer bool
		admitted                bool
	}{
		{file: user},
		{file: user, certificate: true, admitted: true},
		{file: user, authServer: true, admitted: true},
		{file: open + user, admitted: true},
		{file: "anonymous = 'viewer'\n" + user, admitted: true},
	}
	for _, tt := range tests {
		g, err := topicGuard(t, tt.file)
		if err != nil {
			t.Fatal(err)
		}
		g.config.HasAuthServer = tt.authServer
		var presented Credentials
		if tt.certificate {
			presented.Certificate = &x509.Certificate{DNSNames: []string{"unlisted"}}
		}
		for _, action := range actions {
			denial := new(TopicChecker).Check(g, presented, action, "orders")
			if (denial == nil) != tt.admitted || (denial != nil && !strings.Contains(denial.Reason, EnforceKey+" = false")) {
				t.Errorf("%+v, %s: got %+v", tt, action, denial)
			}
		}
	}

	for after, applied := range map[string]bool{user: true, enforce + user: true, open + user: false} {
		g, err := topicGuard(t, user)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(g.config.File, []byte(after), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := g.Reload(); (err == nil) != applied {
			t.Errorf("reload of %q: got %v, want applied = %v", after, err, applied)
		}
	}
}
