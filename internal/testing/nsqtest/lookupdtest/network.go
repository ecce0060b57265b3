package lookupdtest

import (
	"net"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/lookupdenv"
	"nsqraft/lookupd"
)

// StartOn is like StartAt, but opens the ports with listen, for a test that has its own simulated network.
func StartOn(t testing.TB, listen func(address string) (net.Listener, error), tcp, http string) *Lookupd {
	t.Helper()
	o := lookupd.DefaultOptions()
	o.TCPAddress = tcp
	o.HTTPAddress = http
	o.BroadcastAddress = "127.0.0.1"
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	l := &Lookupd{TCP: tcp, HTTP: http, t: t, server: lookupd.NewInEnv(o, hclog.NewNullLogger(), lookupdenv.Env{Listen: listen})}
	if err := l.server.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}
