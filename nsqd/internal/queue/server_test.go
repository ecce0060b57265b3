package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/nsqdenv"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A testServer is a whole nsqd with access to its broker's fields.
type testServer struct {
	*testkit.Server
	*Broker
	machine *machine // nil for a server without listeners
}

func withBroker(s *testkit.Server) *testServer {
	return &testServer{Server: s, Broker: s.Queues.(*Broker)}
}

// unsynced opts out of the fsync before each OK, so that messages can stay in memory.
func unsynced(o *options.Options) { o.SyncEvery = 2500 }

// unsyncedWith is unsynced with a --mem-queue-size.
func unsyncedWith(memQueueSize int64) func(*options.Options) {
	return func(o *options.Options) { o.SyncEvery, o.MemQueueSize = 2500, memQueueSize }
}

// usesXFS reports whether TestXFS runs t.
func usesXFS(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestXFS/") }

// diskOf is testkit.Disk, but keeps the fsyncs on XFS, where they change the free space.
func diskOf(t testing.TB) datadir.FS {
	if usesXFS(t) {
		return datadir.OS
	}
	return testkit.Disk(t)
}

// newServer returns a server for a test that does not open it.
func newServer(o *options.Options, log hclog.Logger) *testServer {
	return withBroker(testkit.NewOn(simdisk.Unsynced, o, log, nsqdenv.Env{}))
}

// openServer opens a server on a new machine.
func openServer(t testing.TB, o *options.Options) *testServer {
	t.Helper()
	return newMachine(t).openNSQD(o, hclog.NewNullLogger())
}

// startServer is openServer with changed default options. change may be nil.
func startServer(t testing.TB, change func(*options.Options)) *testServer {
	t.Helper()
	o := testkit.Options(t)
	if change != nil {
		change(o)
	}
	return newMachine(t).openNSQD(o, testkit.Log(t))
}

// A lab is a testkit.Lab with access to its broker's fields.
type lab struct {
	*testkit.Lab
	*Broker
}

func labWithBroker(l *testkit.Lab) *lab { return &lab{l, l.Queues.(*Broker)} }

func newLab(t testing.TB, change func(*options.Options)) *lab {
	t.Helper()
	return labWithBroker(testkit.NewLabOn(t, diskOf(t), testkit.Log(t), change))
}

func inLab(t *testing.T, change func(*options.Options), scenario func(l *lab)) {
	t.Helper()
	inLabOn(t, diskOf(t), change, scenario)
}

// inLabOn is inLab with the given file system.
func inLabOn(t *testing.T, fsys datadir.FS, change func(*options.Options), scenario func(l *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { scenario(labWithBroker(testkit.NewLabOn(t, fsys, testkit.Log(t), change))) })
}

// checkDiskRarely saves the time of the disk checks in a test that simulates hours, and does not depend on them.
func (l *lab) checkDiskRarely() { l.env.disk.SetWatchInterval(5 * time.Minute) }

// previewSize is the number of bytes of each body that GET /messages returns by default.
const previewSize = 16 << 10
