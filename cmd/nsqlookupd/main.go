// Command nsqlookupd tells consumers which nsqds produce a topic.
//
// With stock's flags alone it is alone and in memory, as stock nsqlookupd is.
// With --data-path and --initial-cluster or --join it is a member of a cluster
// that agrees on the registry and survives losing a member.
//
// Exit codes: 0 after SIGINT or SIGTERM, 1 when it cannot start or must not go
// on, 2 for flags it does not know. What NSQ_CONFIG_EXIT_CODE says takes the place of 2, and
// of 1 where the configuration is why it cannot start.
package main

import (
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/daemon"
	"nsqraft/lookupd"
	"nsqraft/lookupd/replica"
)

// options are the server's and the program's own.
type options struct {
	lookupd.Options
	CheckHealth    string `flag:"check-health" cfg:"-" usage:"request this URL (such as http://127.0.0.1:4161/livez) and exit, with code 0 if the status is 200; intended for container health checks"`
	RevertDataPath string `flag:"revert-data-path" cfg:"-" usage:"convert the data directory of a stopped member to the format of version 0.3.0, for a downgrade, and exit"`
}

func (o *options) Common() daemon.Common {
	c := daemon.Common{LogPrefix: o.LogPrefix, LogLevel: o.LogLevel, LogFormat: o.LogFormat, CheckHealth: o.CheckHealth}
	if o.RevertDataPath != "" {
		c.Instead = func() error { return replica.RevertStorage(o.RevertDataPath) }
	}
	return c
}

var program = daemon.Program{
	Name: "nsqlookupd", Version: lookupd.Version,
	Defaults: func() daemon.Options { return &options{Options: *lookupd.DefaultOptions()} },
	New:      func(o daemon.Options, log hclog.Logger) daemon.Server { return lookupd.New(&o.(*options).Options, log) },
}

func main() { daemon.Main(program.Run) }
