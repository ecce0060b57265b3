// Package devcluster implements nsqctl dev: a local cluster with an interactive session that
// injects failures and reports their effect on clients. Package localcluster manages the
// processes.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/escape"
)

// readyTimeout is the minimum time that nsqctl dev waits for the cluster to become ready. It is
// long enough that a slow machine is not mistaken for a failure.
const readyTimeout = 30 * time.Second

// progressDelay is the delay before nsqctl dev first reports what it is waiting for. The delay
// doubles after each report, because a slow machine may take long.
const progressDelay = 3 * time.Second

// Options configures a development cluster. Except for MinTimeout, its fields are the flags of nsqctl dev.
type Options struct {
	Lookupds  int
	NSQDs     int
	NoAdmin   bool   // do not start nsqadmin
	DataDir   string // kept after exit; if empty, a temporary directory is used
	BinDir    string // directory of the daemons' binaries; if empty, they are searched for
	FreePorts bool   // do not use the standard NSQ ports
	Secure    bool   // require client certificates and a password

	// MinTimeout raises the time limits of operations that should succeed. Tests set it for slow machines.
	MinTimeout time.Duration
}

// Validate returns an error if the number of daemons is out of range.
func (o Options) Validate() error {
	cfg := o.config()
	return cfg.Validate()
}

func (o Options) config() localcluster.Config {
	cfg := localcluster.Config{
		Dir: o.DataDir, Lookupds: o.Lookupds, NSQDs: o.NSQDs, Admin: !o.NoAdmin, BinDir: o.BinDir, FreePorts: o.FreePorts,
		MinTimeout: o.MinTimeout,
	}
	if o.NSQDs > 1 { // enable message replication, which wipe demonstrates
		cfg.Programs = map[string]localcluster.Program{
			"nsqd": {Args: []string{"--copies=2", "--takeover-after=8s", "--takeover-after-stop=1m"}},
		}
	}
	return cfg
}

// Commands is the help text for the interactive commands.
const Commands = `  k, kill [NAME]        kill -9 the leader, or the named process
  p, partition [NAME]   partition the leader, or another member; repeat to heal
  w, wipe [NAME]        kill -9 an nsqd and delete its data (a lost host)
  s, stop NAME          stop a process gracefully with SIGTERM
  r, restart [NAME]     start all stopped processes, or the named process
  l, logs [NAME]        show the last lines of the logs
  q, quit               stop the cluster and exit
  ?, help               show this list`

// Run starts a cluster and runs the interactive session until ctx is cancelled or the user
// quits. o must be valid. Startup progress is written to stderr.
func Run(ctx context.Context, o Options, stdin io.Reader, stdout, stderr io.Writer) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // sent when the terminal closes
	defer stop()
	cfg := o.config()
	if cfg.Dir == "" {
		if cfg.Dir, err = os.MkdirTemp("", "nsqctl-dev-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.Dir)) }()
	}
	if o.Secure {
		if cfg.Secure, err = ensureCredentials(cfg.Dir); err != nil {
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
	if o.DataDir != "" {
		end = cluster.Close
	}
	defer func() { err = errors.Join(err, end()) }()

	if err := awaitReady(ctx, stderr, cluster, max(readyTimeout, o.MinTimeout)); err != nil {
		if ctx.Err() != nil {
			return nil // interrupted by the user
		}
		return err
	}
	took := time.Since(begun)

	ctx, quit := context.WithCancel(ctx)
	defer quit()
	in, err := openKeyboard(stdin, stdout, quit)
	if err != nil {
		return err
	}
	defer in.close()
	s := &session{cluster: cluster, out: in.out, terminal: stdout, keys: in.keys, secrets: cfg.Secure, minTimeout: o.MinTimeout}
	s.printBanner(took, filepath.Clean(cfg.Dir), o.DataDir != "")
	s.run(ctx, in.input)
	return nil
}

// awaitReady waits until cluster is ready or timeout has passed, and reports progress if that takes long.
func awaitReady(ctx context.Context, stderr io.Writer, cluster *localcluster.Cluster, timeout time.Duration) error {
	begun := time.Now()
	for wait := progressDelay; ; wait *= 2 {
		readying, cancel := context.WithTimeout(ctx, wait)
		err := cluster.Ready(readying)
		cancel()
		var ended *localcluster.EndedError
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case errors.As(err, &ended):
			fmt.Fprintf(stderr, "Last log lines of %s:\n%s\n", ended.Name, indent(ended.LogEnd))
			return fmt.Errorf("%s exited before the cluster was ready", ended.Name)
		case time.Since(begun) > timeout:
			return err
		}
		fmt.Fprintln(stderr, "waiting: "+escape.Unprintable(err.Error()))
	}
}

// bannerText returns the warnings of the banner, in lines for a terminal of 80 columns.
func bannerText(dir string, kept, secure bool) string {
	access := "without authentication"
	if secure {
		access = "and the nsqds are unauthenticated.\nThe nsqlookupds require certificates, and nsqadmin requires a password"
	}
	data := "deleted on exit"
	if kept {
		data = "kept in " + dir
	}
	return fmt.Sprintf("For development only: on loopback, %s.\nThe data is %s.", access, data)
}
