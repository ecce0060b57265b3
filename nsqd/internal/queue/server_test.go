package queue

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// A testServer is a whole nsqd with access to its broker's fields.
type testServer struct {
	*testkit.Server
	*Broker
}

func withBroker(s *testkit.Server) *testServer { return &testServer{s, s.Queues.(*Broker)} }

func newServer(o *options.Options, log hclog.Logger) *testServer {
	return withBroker(testkit.New(o, log))
}

func openServer(t testing.TB, o *options.Options) *testServer {
	t.Helper()
	return withBroker(testkit.OpenServer(t, o))
}

func startServer(t testing.TB, change func(*options.Options)) *testServer {
	t.Helper()
	return withBroker(testkit.StartServer(t, change))
}

// A lab is a testkit.Lab with access to its broker's fields.
type lab struct {
	*testkit.Lab
	*Broker
}

func labWithBroker(l *testkit.Lab) *lab { return &lab{l, l.Queues.(*Broker)} }

func newLab(t testing.TB, change func(*options.Options)) *lab {
	t.Helper()
	return labWithBroker(testkit.NewLab(t, change))
}

func inLab(t *testing.T, change func(*options.Options), scenario func(l *lab)) {
	t.Helper()
	testkit.InLab(t, change, func(l *testkit.Lab) { scenario(labWithBroker(l)) })
}

// inLabOn is inLab with the given file system.
func inLabOn(t *testing.T, fsys datadir.FS, change func(*options.Options), scenario func(l *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { scenario(labWithBroker(testkit.NewLabOn(t, fsys, testkit.Log(t), change))) })
}

// previewSize is the number of bytes of each body that GET /messages returns by default.
const previewSize = 16 << 10
