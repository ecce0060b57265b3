package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/localcluster"
)

// readyWithin is the minimum time that nsqctl dev waits for the cluster to become ready. It is
// long enough that a slow machine is not mistaken for a failure.
const readyWithin = 30 * time.Second

// sayWaiting is the delay before nsqctl dev first reports what it is waiting for. The delay
// doubles after each report, because a slow machine may take long.
const sayWaiting = 3 * time.Second

// devOptions are the flags of nsqctl dev.
type devOptions struct {
	lookupds  int
	nsqds     int
	noAdmin   bool
	dataDir   string
	binDir    string
	freePorts bool
	secure    bool
}

// devCommands is the help text for the interactive commands.
const devCommands = `  k, kill [NAME]        kill -9 the leader, or the named process
  p, partition [NAME]   partition the leader, or another member; repeat to heal
  w, wipe [NAME]        kill -9 an nsqd and delete its data, as if its host were lost
  s, stop NAME          stop a process gracefully with SIGTERM
  r, restart [NAME]     start all stopped processes, or the named process
  l, logs [NAME]        show the last lines of the logs
  q, quit               stop the cluster and exit
  ?, help               show this list`

func newDevCommand(p *program) *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development and failure testing",
		Long: `Runs an nsqlookupd cluster, nsqds and nsqadmin as separate processes on the
loopback interface, until q, Ctrl-C or SIGTERM. The cluster is ready when a
test write is committed and replicated to every member.

The first daemon of each kind uses the standard NSQ ports, so clients work with
their default settings. If a port is in use, a free port is chosen instead.

On a terminal, single keys control the cluster. Otherwise, commands are read
from stdin, one per line:

` + devCommands + `

After k, p and s, it reports the effect on clients of the other members: the new
leader, the time until the next committed write, and the number of failed lookups.`,
		Example: examples("nsqctl dev", "nsqctl dev --lookupds=5 --secure --data-dir=./cluster"),
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runDev(cmd.Context(), p, o) },
	}
	flags := cmd.Flags()
	flags.IntVar(&o.lookupds, "lookupds", 3, "`number` of nsqlookupds, 1 to 9")
	flags.IntVar(&o.nsqds, "nsqds", 2, "`number` of nsqds, 0 to 9")
	flags.BoolVar(&o.noAdmin, "no-admin", false, "do not start nsqadmin")
	flags.StringVar(&o.dataDir, "data-dir", "", "`directory` for data and logs, which is kept and reused (default: a temporary directory, deleted on exit)")
	flags.StringVar(&o.binDir, "bin-dir", "", "`directory` that contains the daemons' binaries (default: the directory of nsqctl, then PATH)")
	flags.BoolVar(&o.freePorts, "free-ports", false, "use free ports even if the standard NSQ ports are available")
	flags.BoolVar(&o.secure, "secure", false, "require TLS client certificates with roles for the nsqlookupds, and a password for nsqadmin")
	return cmd
}

// runDev starts a cluster and runs the interactive session until ctx is cancelled or the user
// quits.
func runDev(ctx context.Context, p *program, o devOptions) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // sent when the terminal closes
	defer stop()
	cfg := localcluster.Config{
		Dir: o.dataDir, Lookupds: o.lookupds, NSQDs: o.nsqds, Admin: !o.noAdmin, BinDir: o.binDir, FreePorts: o.freePorts,
	}
	if o.nsqds > 1 { // enable message replication, which wipe demonstrates
		cfg.Programs = map[string]localcluster.Program{"nsqd": {Args: []string{"--copies=2", "--takeover-after=8s"}}}
	}
	if err := cfg.Validate(); err != nil {
		return usageError("", "%w", err)
	}
	if cfg.Dir == "" {
		if cfg.Dir, err = os.MkdirTemp("", "nsqctl-dev-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.Dir)) }()
	}
	if o.secure {
		if cfg.Secure, err = closedBy(cfg.Dir); err != nil {
			return err
		}
	}
	cluster := localcluster.New(cfg)
	begun := time.Now()
	if err := cluster.Open(); err != nil {
		return err
	}
	// A graceful stop is unnecessary if the data is deleted afterwards.
	end := func() error { cluster.Kill(); return nil }
	if o.dataDir != "" {
		end = cluster.Close
	}
	defer func() { err = errors.Join(err, end()) }()

	if err := awaitReady(ctx, p, cluster); err != nil {
		if ctx.Err() != nil {
			return nil // interrupted by the user
		}
		return err
	}
	took := time.Since(begun)

	ctx, quit := context.WithCancel(ctx)
	defer quit()
	in, err := openKeyboard(p.stdin, p.stdout, quit)
	if err != nil {
		return err
	}
	defer in.close()
	s := &devSession{cluster: cluster, out: in.out, keys: in.keys, secrets: cfg.Secure}
	s.greet(took, filepath.Clean(cfg.Dir), o.dataDir != "")
	s.run(ctx, in.said)
	return nil
}

// awaitReady waits until cluster is ready, and reports progress if that takes long.
func awaitReady(ctx context.Context, p *program, cluster *localcluster.Cluster) error {
	begun := time.Now()
	for patience := sayWaiting; ; patience *= 2 {
		readying, cancel := context.WithTimeout(ctx, patience)
		err := cluster.Ready(readying)
		cancel()
		var ended *localcluster.EndedError
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case errors.As(err, &ended):
			fmt.Fprintf(p.stderr, "Last log lines of %s:\n%s\n", ended.Name, indent(ended.LogEnd))
			return fmt.Errorf("%s exited before the cluster was ready", ended.Name)
		case time.Since(begun) > readyWithin:
			return err
		}
		p.note("waiting: %v", err)
	}
}

// devNote returns the text of the banner.
func devNote(dir string, kept, secure bool) string {
	access := "without authentication"
	if secure {
		access = "nsqlookupds require certificates, nsqadmin requires a password, nsqds are unauthenticated"
	}
	if kept {
		return fmt.Sprintf("For development only: on loopback, %s. The data is kept in %s.", access, dir)
	}
	return fmt.Sprintf("For development only: on loopback, %s. The data is deleted on exit.", access)
}
