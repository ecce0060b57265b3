package lookupd

import (
	"net/http"
	"os"
	"testing"
	"testing/synctest"

	"nsqraft/internal/api/wire"
)

// reloadUsers replaces the --auth-file with one that has only the given role for anonymous clients.
func (s *secured) reloadUsers(anonymous string) {
	s.t.Helper()
	if err := os.WriteFile(s.srv.opts.AuthFile, []byte("anonymous = \""+anonymous+"\"\n"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := s.srv.Reload(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *secured) wantProtection(want wire.Protection) {
	s.t.Helper()
	for _, target := range []string{"/policies", "/channels?topic=t"} {
		resp, err := s.net.get("http://" + s.srv.HTTPAddr().String() + target)
		if err != nil {
			s.t.Fatal(err)
		}
		resp.Body.Close()
		if got := resp.Header.Get(wire.ProtectionHeader); got != string(want) {
			s.t.Errorf("%s: %s states %q, want %q", target, resp.Status, got, want)
		}
	}
}

func TestProtectionFollowsTheAnonymousRole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) {
			if err := os.WriteFile(o.AuthFile, []byte(`anonymous = "admin"`), 0o600); err != nil {
				t.Fatal(err)
			}
		})
		c := s.subscribe("", http.StatusSwitchingProtocols)
		c.Send(`{}`)
		c.Want(`"ack":true,"protection":"` + string(wire.AnonymousOperator) + `"`)
		s.wantProtection(wire.AnonymousOperator)
		s.reloadUsers("operator")
		s.wantProtection(wire.AnonymousOperator)
		for _, step := range []struct {
			role string
			want wire.Protection
		}{{"nsqd", wire.AnonymousNSQD}, {"publisher", wire.Protected}} {
			s.reloadUsers(step.role)
			c.Want(`"protection":"` + string(step.want) + `"`) // without a request
			s.wantProtection(step.want)
		}
		s.reloadUsers("viewer") // changes nothing, so it sends no event
		c.Send(`{}`)
		c.Want(`"ack":true`)

		if err := os.WriteFile(s.srv.opts.AuthFile, []byte(`anonymous = "operator"`), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.srv.Reload(); err == nil {
			t.Error("Reload raised the anonymous role")
		}
		s.wantProtection(wire.Protected)
	})
}

func TestProtectionRequiresAnAuthFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startSecured(t, func(o *Options) { o.AuthFile = "" }).wantProtection(wire.NoAuthFile)
	})
}

func TestProtectionRequiresAnAuthenticatedRaftPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) {
			o.NodeID, o.DataPath, o.RaftAddress = "n1", t.TempDir(), "127.0.0.1:4162"
			o.InitialCluster = []string{"n1=" + o.RaftAddress}
		})
		if got := s.srv.rules.Protection(); got != wire.OpenRaftPort {
			t.Errorf("the protection is %q, want %q", got, wire.OpenRaftPort)
		}
	})
}
