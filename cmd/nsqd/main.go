// Command nsqd receives, queues and delivers messages.
//
// SIGINT and SIGTERM stop it after it has written in-memory messages to disk. With
// --sigterm-mode=drain, SIGTERM first lets consumers finish, and a second signal ends that wait.
// SIGHUP reloads the certificates, --auth-file and the log level, and nothing else.
//
// The exit code is 0 after SIGINT or SIGTERM; 1 if nsqd cannot start, has a fatal error or could
// not save its messages; and 2 for invalid flags. If NSQ_CONFIG_EXIT_CODE is set, its value
// replaces 2, and replaces 1 when the configuration is invalid.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/cpuquota"
	"nsqraft/internal/server/daemon"
	"nsqraft/nsqd"
)

// options adds the command's own flags to the server's options.
type options struct {
	nsqd.Options
	CheckHealth string `flag:"check-health" cfg:"-" usage:"request this URL (such as http://127.0.0.1:4151/livez) and exit with 0 if the status is 200; intended for container health checks"`
}

func (o *options) Common() daemon.Common {
	return daemon.Common{LogPrefix: o.LogPrefix, LogLevel: o.LogLevel, LogFormat: o.LogFormat, CheckHealth: o.CheckHealth}
}

var program = daemon.Program{
	Name: "nsqd", Version: nsqd.Version, Keeps: true,
	Defaults: func() daemon.Options { return &options{Options: *nsqd.DefaultOptions()} },
	New:      newServer,
}

func main() {
	cpuquota.Load(os.DirFS("/"))
	daemon.Main(program.Run)
}

func newServer(o daemon.Options, log hclog.Logger) daemon.Server {
	opts := &o.(*options).Options
	log.Info(fmt.Sprintf("ID: %d", opts.NodeID))
	if limit := daemon.MemoryLimit(); limit > 0 && opts.MemQueueBytes == 0 && !fsutil.InMemory(filepath.Clean(opts.DataPath)) {
		log.Info("messages overflow to disk while half of the cgroup's memory limit is in use", "limit", nsqd.Size(limit))
	}
	return &server{nsqd.New(opts, log), opts.SigtermMode == "drain"}
}

// A server is an nsqd that drains on SIGTERM if drains is set. Operators can also start a drain
// over HTTP.
type server struct {
	*nsqd.Server
	drains bool
}

// Close stops the server, and returns when the process may exit.
func (s *server) Close() error {
	err := s.Server.Close()
	time.Sleep(s.ExitDelay())
	return err
}

// BeginDrain implements daemon.Drainer.
func (s *server) BeginDrain() bool {
	if !s.drains || s.Draining() {
		return false
	}
	s.Drain()
	return true
}
