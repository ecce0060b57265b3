// Package testkit has the helpers that the tests of nsqd and its internal packages share: servers on real
// sockets or on a simulated network, TCP and HTTP clients, and a fake auth server.
//
// A test binary that starts servers must call Main. This package must not import queue.
package testkit

import (
	"encoding/json"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/parts"
)

// A Server is an nsqd and its components.
type Server = parts.Server

// A Constructor is nsqd.NewParts.
type Constructor func(datadir.FS, *options.Options, hclog.Logger, nsqdenv.Env) *Server

var construct Constructor // set by Main

// Main runs the tests of a binary, and checks that they leave no goroutine. The tests within a package that nsqd
// imports cannot import nsqd, so TestMain passes its constructor from an external test file.
func Main(m *testing.M, newParts Constructor) {
	construct = newParts
	goleak.VerifyTestMain(m)
}

// New returns a Server that is not open yet.
func New(o *options.Options, log hclog.Logger) *Server {
	return NewOn(datadir.OS, o, log, nsqdenv.Env{})
}

// NewOn is New with the given file system and environment.
func NewOn(fsys datadir.FS, o *options.Options, log hclog.Logger, env nsqdenv.Env) *Server {
	return construct(fsys, o, log, env)
}

// ReceivePolicies applies policies as if the registry had sent them.
func ReceivePolicies(t testing.TB, s *Server, policies ...policy.Policy) {
	t.Helper()
	list, err := json.Marshal(policies)
	if err != nil {
		t.Fatal(err)
	}
	s.Policies.Replace(&wire.Policies{Revision: s.Policies.Current().Revision + 1, List: list})
}

// Options returns the default options with free loopback ports, a temporary data directory, and timeouts of
// outgoing HTTP requests that do not expire on a slow machine.
func Options(t testing.TB) *options.Options {
	o := loopbackOptions()
	o.DataPath = t.TempDir()
	return o
}

// loopbackOptions is Options without a data directory.
func loopbackOptions() *options.Options {
	o := options.Default()
	o.TCPAddress, o.HTTPAddress, o.HTTPSAddress = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	o.HTTPConnectTimeout, o.HTTPRequestTimeout = nsqtest.Timeout, nsqtest.Timeout
	return o
}

// OpenServer opens a Server that the end of the test closes.
func OpenServer(t testing.TB, o *options.Options) *Server {
	t.Helper()
	return open(t, o, hclog.NewNullLogger())
}

func open(t testing.TB, o *options.Options, log hclog.Logger) *Server {
	t.Helper()
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	s := New(o, log)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// StartServer starts a server on free ports, and closes it when the test ends. Its data directory is a temporary
// one unless change sets another.
func StartServer(t testing.TB, change func(*options.Options)) *Server {
	t.Helper()
	o := loopbackOptions()
	o.BroadcastAddress = "127.0.0.1"
	if change != nil {
		change(o)
	}
	if o.DataPath == "" {
		o.DataPath = t.TempDir()
	}
	return open(t, o, Log(t))
}
