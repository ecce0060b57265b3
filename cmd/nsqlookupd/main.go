// Command nsqlookupd tells consumers which nsqds have a topic.
//
// With only upstream's flags it runs standalone and in memory, like upstream nsqlookupd. With
// --data-path and either --initial-cluster or --join, it is a member of a Raft cluster that
// replicates the registry and survives the loss of a member.
//
// The exit code is 0 after SIGINT or SIGTERM, 1 after a startup failure or a fatal error, and 2
// for invalid flags. If NSQ_CONFIG_EXIT_CODE is set, its value replaces 2, and also 1 when the
// cause is an invalid configuration.
package main

import (
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/daemon"
	"nsqraft/lookupd"
)

// options adds the command's own flags to the server's options.
type options struct {
	lookupd.Options
	CheckHealth string `flag:"check-health" cfg:"-" usage:"request this URL (such as http://127.0.0.1:4161/livez) and exit, with code 0 if the status is 200; intended for container health checks"`
}

func (o *options) Common() daemon.Common {
	return daemon.Common{LogPrefix: o.LogPrefix, LogLevel: o.LogLevel, LogFormat: o.LogFormat, CheckHealth: o.CheckHealth}
}

var program = daemon.Program{
	Name: "nsqlookupd", Version: lookupd.Version,
	Defaults: func() daemon.Options { return &options{Options: *lookupd.DefaultOptions()} },
	New:      func(o daemon.Options, log hclog.Logger) daemon.Server { return lookupd.New(&o.(*options).Options, log) },
}

func main() { daemon.Main(program.Run) }
