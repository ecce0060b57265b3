package main

import (
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/devcluster"
)

func newDevCommand(con *console, minTimeout time.Duration) *cobra.Command {
	o := devcluster.Options{MinTimeout: minTimeout}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development and failure testing",
		Long: `Runs an nsqlookupd cluster, nsqds and nsqadmin as separate processes on the
loopback interface, until q, Ctrl-C or SIGTERM. The cluster is ready when a
test write is committed and replicated to every member, and every nsqd accepts
publishes.

The first daemon of each kind uses the standard NSQ ports, so clients work with
their default settings. If a port is in use, a free port is chosen instead.

Two or more nsqds replicate their messages. A publish then needs two running
nsqds, so only a cluster with three accepts publishes while one is down.

On a terminal, single keys control the cluster. Otherwise, commands are read
from stdin, one per line:

` + devcluster.Commands + `

After k, p and s, it reports the effect on clients of the other members: the new
leader, the time until the next committed write, and the number of failed lookups.`,
		Example: examples("nsqctl dev", "nsqctl dev --lookupds=5 --secure --data-dir=./cluster"),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Validate(); err != nil {
				return usageError("", "%w", err)
			}
			return devcluster.Run(cmd.Context(), o, con.stdin, con.stdout, con.stderr)
		},
	}

	flags := cmd.Flags()
	flags.IntVar(&o.Lookupds, "lookupds", 3, "`number` of nsqlookupds, 1 to 9")
	flags.IntVar(&o.NSQDs, "nsqds", 3, "`number` of nsqds, 0 to 9")
	flags.BoolVar(&o.NoAdmin, "no-admin", false, "do not start nsqadmin")
	flags.StringVar(&o.DataDir, "data-dir", "",
		"`directory` for data and logs, which is kept and reused (default: a temporary directory, deleted on exit)")
	flags.StringVar(&o.BinDir, "bin-dir", "",
		"`directory` that contains the daemons' binaries (default: the directory of nsqctl, then PATH)")
	flags.BoolVar(&o.FreePorts, "free-ports", false, "use free ports even if the standard NSQ ports are available")
	flags.BoolVar(&o.Secure, "secure", false, "require TLS client certificates with roles for the nsqlookupds, and a password for nsqadmin")
	return cmd
}
