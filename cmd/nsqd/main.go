// Command nsqd receives, queues and delivers messages.
//
// SIGINT and SIGTERM stop it: what is in memory goes to disk first. With
// --sigterm-mode=drain, SIGTERM lets consumers finish before that, and a second
// signal ends the waiting. SIGHUP reads certificates and log level anew and changes
// nothing else.
//
// Exit codes: 0 after SIGINT or SIGTERM, 1 when it cannot start, must not go on or
// could not keep what it had, 2 for flags it does not know. What NSQ_CONFIG_EXIT_CODE says
// takes the place of 2, and of 1 where the configuration is why it cannot start.
package main

import (
	"fmt"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/daemon"
	"nsqraft/nsqd"
)

// options are the server's and the program's own.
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

func main() { daemon.Main(program.Run) }

func newServer(o daemon.Options, log hclog.Logger) daemon.Server {
	opts := &o.(*options).Options
	log.Info(fmt.Sprintf("ID: %d", opts.NodeID))
	return &server{nsqd.New(opts, log), opts.SigtermMode == "drain"}
}

// A server is an nsqd that drains on SIGTERM, if it is to. Operators may begin that over
// HTTP too.
type server struct {
	*nsqd.Server
	drains bool
}

// BeginDrain implements daemon.Drainer.
func (s *server) BeginDrain() bool {
	if !s.drains || s.Draining() {
		return false
	}
	s.Drain()
	return true
}
