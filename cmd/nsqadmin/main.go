// Command nsqadmin is the web UI and JSON API for a set of nsqlookupds and nsqds.
//
// SIGINT and SIGTERM stop it. SIGHUP reloads the certificates, the users file and the log
// level, and changes nothing else.
//
// The exit code is 0 after SIGINT or SIGTERM, 1 if it cannot start or has a fatal error, and 2
// for unknown flags. If NSQ_CONFIG_EXIT_CODE is set, its value replaces 2, and also replaces 1
// when the configuration prevents startup.
package main

import (
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/daemon"
	"nsqraft/nsqadmin"
)

// options combines the server's options with the flags of the command itself.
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
