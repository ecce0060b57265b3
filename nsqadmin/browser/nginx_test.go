package browser

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/fetch"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/testing/nsqtest"
)

// nginx starts an nginx in front of nsqadmin until the test ends, and returns its port. location is
// the configuration block, in which 127.0.0.1:4171 stands for nsqadmin.
func (s *stack) nginx(location string) (port string) {
	s.t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		s.t.Skip("there is no nginx (Debian: nginx-light)")
	}
	dir, address := s.t.TempDir(), nsqtest.FreeAddress(s.t)
	configuration := filepath.Join(dir, "nginx.conf")
	text := fmt.Sprintf(`daemon off; master_process off; pid %[1]s/pid; events {}
http {
	access_log off;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/fastcgi; uwsgi_temp_path %[1]s/uwsgi; scgi_temp_path %[1]s/scgi;
	server {
		listen %[2]s;
		%[3]s
	}
}`, dir, address, strings.ReplaceAll(location, "127.0.0.1:4171", s.Admin().HTTP))
	if err := os.WriteFile(configuration, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
	var output nsqtest.Output
	cmd := exec.Command(program, "-p", dir, "-c", configuration, "-e", "stderr")
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil || s.t.Failed() {
			s.t.Logf("nginx: %v\n%s", err, output.String())
		}
	})
	for end := time.Now().Add(startWithin); ; time.Sleep(pollInterval) {
		if resp, err := http.Get("http://" + address); err == nil {
			resp.Body.Close()
			break
		} else if time.Now().After(end) {
			s.t.Fatal(err)
		}
	}
	_, port, _ = strings.Cut(address, ":")
	return port
}

// hasAllPages checks that r can load every page through a proxy, and that no link bypasses the proxy.
func (s *stack) hasAllPages(r *reader) {
	s.t.Helper()
	visited := r.crawl(func(from string, got *response) {
		if strings.HasSuffix(got.at.Path, "/logout") {
			return
		}
		if got.status != http.StatusOK || !strings.HasPrefix(got.at.String(), r.base.String()) {
			s.t.Errorf("%s, linked from %s: status %d, want 200 below the proxy's URL", got.at, from, got.status)
		}
		if strings.Contains(got.text, `="http://`+s.Admin().HTTP) {
			s.t.Errorf("%s has a link that bypasses the proxy", got.at)
		}
	})
	if visited < 50 {
		s.t.Errorf("visited %d links, want at least 50", visited)
	}
}

// follows checks that a page updates without a reload.
func (tb *tab) follows(s *stack) {
	tb.t.Helper()
	tb.open("/topics/orders/archive")
	tb.see("Live")
	before := eval[string](tb, "document.querySelector('.facts dd').textContent")
	tb.stay()
	s.publish("orders", 10)
	tb.until("the depth differs from "+before, "document.querySelector('.facts dd').textContent !== "+quote(before))
	tb.stayed()
}

// byName returns the URL of a loopback port under a host name. Unlike for localhost, a browser sends
// no Sec-Fetch-Site header to it over plain HTTP.
func byName(port string) string { return "http://nsq.test:" + port }

// With only proxy_pass, nginx replaces the Host header. Pages and live updates work. An action over
// plain HTTP looks like a cross-origin request, and its error page explains the fix.
func TestBehindNginxWithDefaultSettings(t *testing.T) {
	s, tb := openFilledStack(t)
	port := s.nginx("location / { proxy_pass http://127.0.0.1:4171; }")
	tb.base = "http://127.0.0.1:" + port
	s.hasAllPages(newReader(t, tb.base))
	tb.follows(s)
	tb.button("Pause")
	tb.see("Paused channel orders / archive on 2 nsqds.")

	tb.base = byName(port)
	tb.follows(s)
	tb.click(".curl button")
	tb.see("Copied")
	tb.expect("403")
	tb.button("Unpause")
	tb.see("Cross-origin request rejected.")
	tb.see("proxy_set_header Host $http_host;")
	tb.audit("refused")
	tb.shot("nginx-refused")
	s.holds("orders", "archive", func(c channelStats) bool { return c.Paused })
}

// documented returns the nginx configuration in docs/reference/nsqadmin.md.
func documented(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "nsqadmin.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(page), "\n```nginx\n")
	location, _, ok := strings.Cut(after, "\n```\n")
	if !ok {
		t.Fatal("docs/reference/nsqadmin.md has no nginx configuration")
	}
	return location
}

// The configuration of docs/reference/nsqadmin.md uses a base path and a users file.
func TestBehindNginxAsDocumented(t *testing.T) {
	needBrowser(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	users := filepath.Join(t.TempDir(), "users.toml")
	text := fmt.Sprintf("anonymous = \"viewer\"\n[users.alice]\nrole = \"admin\"\npassword = %q\n", hash)
	if err := os.WriteFile(users, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newStack(t, "--base-path=/nsq", "--auth-file="+users, "--acl-trusted-proxy-cidr=127.0.0.0/8")
	s.fill()
	base := byName(s.nginx(documented(t))) + "/nsq"
	r := newReader(t, strings.Replace(base, "nsq.test", "127.0.0.1", 1))
	r.header = http.Header{"X-Forwarded-User": {"alice"}}
	if got := r.get("/config"); got.status != http.StatusForbidden {
		t.Errorf("a client that sets X-Forwarded-User itself gets %d, want 403", got.status)
	}
	r.header = http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("alice:secret"))}}
	s.hasAllPages(r)

	tb := newTab(t, base)
	tb.follows(s)
	tb.expect("401")
	tb.expect("403")
	tb.answers("alice:wrong", "", "alice:secret")
	tb.button("Log in")
	tb.see("You are not logged in.")
	tb.audit("not logged in")
	tb.shot("nginx-not-logged-in")
	tb.button("Log in")
	tb.see("alice, admin")
	tb.until("the browser is back on the original page", "location.pathname === '/nsq/topics/orders/archive'")
	tb.follows(s)
	tb.button("Pause")
	tb.see("Paused channel orders / archive on 2 nsqds.")
	tb.open("/config")
	tb.see("--base-path")
	tb.button("Log out")
	tb.see("You are logged out.")
	tb.audit("logged out")
}

// answers responds to each authentication prompt with the next "name:password" of given. It cancels
// the prompt for "", and when given is exhausted.
func (tb *tab) answers(given ...string) {
	tb.t.Helper()
	reply := func(run func() error) {
		go func() { // the event listener must not block
			if err := run(); err != nil && tb.ctx.Err() == nil {
				tb.t.Error(err)
			}
		}()
	}
	err := chromedp.Listen(tb.ctx, func(event any) {
		switch e := event.(type) {
		case *fetch.EventRequestPaused:
			reply(func() error {
				_, err := chromedp.Call(tb.ctx, fetch.ContinueRequest, fetch.ContinueRequestParams{RequestID: e.RequestID})
				return err
			})
		case *fetch.EventAuthRequired:
			shown := &fetch.AuthChallengeResponse{Response: fetch.AuthChallengeResponseResponseCancelAuth}
			if len(given) > 0 {
				if name, password, ok := strings.Cut(given[0], ":"); ok {
					shown = &fetch.AuthChallengeResponse{Response: fetch.AuthChallengeResponseResponseProvideCredentials, Username: name, Password: password}
				}
				given = given[1:]
			}
			reply(func() error {
				_, err := chromedp.Call(tb.ctx, fetch.ContinueWithAuth, fetch.ContinueWithAuthParams{RequestID: e.RequestID, AuthChallengeResponse: shown})
				return err
			})
		}
	})
	if err == nil {
		_, err = chromedp.Call(tb.ctx, fetch.Enable, fetch.EnableParams{HandleAuthRequests: new(true), Patterns: []*fetch.RequestPattern{{ResourceType: network.ResourceTypeDocument}}})
	}
	if err != nil {
		tb.t.Fatal(err)
	}
}
