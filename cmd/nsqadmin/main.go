// Command nsqadmin is the web UI of a set of nsqlookupds and nsqds, and its JSON API.
//
// SIGINT and SIGTERM stop it. SIGHUP reads certificate, users file and log level
// anew and changes nothing else.
//
// Exit codes: 0 after SIGINT or SIGTERM, 1 when it cannot start or must not go on, 2
// for flags it does not know. What NSQ_CONFIG_EXIT_CODE says takes the place of 2, and of 1
// where the configuration is why it cannot start.
package main

import (
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/daemon"
	"nsqraft/nsqadmin"
)

// options are the server's and the program's own.
type options struct {
	nsqadmin.Options
	CheckHealth string `flag:"check-health" cfg:"-" usage:"request this URL (such as http://127.0.0.1:4171/livez) and exit with 0 if it returns 200; for container health checks"`
}

func (o *options) Common() daemon.Common {
	return daemon.Common{LogPrefix: o.LogPrefix, LogLevel: o.LogLevel, LogFormat: o.LogFormat, CheckHealth: o.CheckHealth}
}

var program = daemon.Program{
	Name: "nsqadmin", Version: nsqadmin.Version, Keeps: true,
	Defaults: func() daemon.Options { return &options{Options: *nsqadmin.DefaultOptions()} },
	New: func(o daemon.Options, log hclog.Logger) daemon.Server {
		return nsqadmin.New(&o.(*options).Options, log)
	},
}

func main() { daemon.Main(program.Run) }
