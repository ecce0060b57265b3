package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/drill"
	"nsqraft/internal/drill/env"
)

// Expiry settings for the members that nsqdrill starts. They are shorter than the defaults,
// except for the session grace, because an upstream nsqd takes up to 31 s to reconnect.
const (
	defaultGrace     = 45 * time.Second
	defaultInactive  = 60 * time.Second
	defaultTombstone = 45 * time.Second
	// stockInactive is nsqlookupd's default --inactive-producer-timeout. It is assumed for
	// members that nsqdrill does not configure.
	stockInactive = 5 * time.Minute
)

// A clusterFlags holds the flags that select and configure the cluster under test.
type clusterFlags struct {
	env         string // auto, processes, netns
	binDir      string
	stockBinDir string
	olderBinDir string
	noDisks     bool
	nsqds       int
	copies      bool // start the nsqds with message replication

	// A Docker Compose project, instead of local processes.
	compose        string
	composeProject string

	// A running cluster, instead of a temporary one.
	lookupds []string
	nsqdHTTP []string
	begin    []string // kind=command
	end      []string
	consent  bool // --yes-break-it
	shows    credentials.Flags

	grace, inactive, tombstone time.Duration

	say        func(string)  // prints a notice to the user
	minTimeout time.Duration // see env.Node.Limit
}

func (cf *clusterFlags) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&cf.env, "env", "auto",
		"how to run the temporary cluster: processes (on loopback; needs no privileges), "+
			"netns (one network namespace per process) or auto (netns if permitted, otherwise processes)")
	f.StringVar(&cf.binDir, "bin-dir", "",
		"directory that contains nsqlookupd, nsqd and nsqctl (default: the directory of nsqdrill, then PATH)")
	f.StringVar(&cf.olderBinDir, "older-bin-dir", "",
		"directory that contains the older nsqlookupd from which the drill rolling-upgrade upgrades")
	f.StringVar(&cf.stockBinDir, "stock-bin-dir", "",
		"directory that contains upstream NSQ's nsqlookupd and nsqd; required by --against=stock and --against=both")
	f.BoolVar(&cf.noDisks, "no-disks", false, "do not mount a separate file system for each process, even if permitted")
	f.IntVar(&cf.nsqds, "nsqds", 2, "number of real nsqds to start; message replication drills start at least 3")

	f.BoolVar(&cf.consent, "yes-break-it", false,
		"allow faults in the running cluster named by --compose-project or --lookupd-http-address; "+
			"without this flag, nsqdrill only observes that cluster")
	f.StringVar(&cf.compose, "compose", "",
		"Docker Compose file of the cluster to test; nsqdrill starts the project and afterwards removes it with its volumes")
	f.StringVar(&cf.composeProject, "compose-project", "",
		"name of a running Docker Compose project to test and leave running; --compose is not needed, and faults require --yes-break-it")
	f.Var((*command.List)(&cf.lookupds), "lookupd-http-address",
		"HTTP address of a member of a running cluster to test (repeat for every voter); "+
			"faults require --exec-begin, --exec-end and --yes-break-it")
	f.Var((*command.List)(&cf.nsqdHTTP), "nsqd-http-address", "HTTP address of an nsqd in the running cluster (repeatable)")
	f.StringArrayVar(&cf.begin, "exec-begin", nil,
		"KIND=COMMAND: shell command that injects a fault of this kind, or of several comma-separated kinds, into the running cluster, "+
			"such as 'stop=ssh {node-host} sudo systemctl stop {node-daemon}'; "+
			"the kind custom defines the drill custom, on any cluster (repeatable)")
	f.StringArrayVar(&cf.end, "exec-end", nil, "KIND=COMMAND: shell command that undoes a fault of this kind (repeatable)")
	cf.shows.Register(f)

	f.DurationVar(&cf.grace, "session-grace", defaultGrace,
		"the members' --session-grace; if nsqdrill does not start the members, give the value that they use")
	f.DurationVar(&cf.inactive, "inactive-producer-timeout", defaultInactive, "the members' --inactive-producer-timeout")
	f.DurationVar(&cf.tombstone, "tombstone-lifetime", defaultTombstone, "the members' --tombstone-lifetime")
}

// running reports whether the cluster was given by --lookupd-http-address.
func (cf *clusterFlags) running() bool { return len(cf.lookupds) > 0 }

// external reports whether the cluster runs before and after nsqdrill, managed by someone else.
func (cf *clusterFlags) external() bool { return cf.running() || cf.composeProject != "" }

// local reports whether nsqdrill starts the cluster as local processes.
func (cf *clusterFlags) local() bool {
	return !cf.running() && cf.compose == "" && cf.composeProject == ""
}

// minReplicationNSQDs is the minimum number of nsqds in a replication drill. After one is lost, the
// other two can still replicate to each other.
const minReplicationNSQDs = 3

// open starts the cluster, with its data and logs in dir, or connects to the running one.
func (cf *clusterFlags) open(ctx context.Context, dir string, stock bool, seed uint64) (env.Env, error) {
	if stock {
		if err := cf.validateUpstream(); err != nil {
			return nil, err
		}
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	if cf.running() {
		return cf.openRunning(ctx, dir)
	}
	if cf.compose != "" || cf.composeProject != "" {
		shown, err := cf.shows.Read(os.LookupEnv)
		if err != nil {
			return nil, err
		}
		return env.OpenCompose(ctx, env.ComposeOptions{
			File: cf.compose, Project: cf.composeProject, Shown: shown, Dir: dir, MinTimeout: cf.minTimeout,
		})
	}

	opts := env.ProcessesOptions{
		Dir: dir, NSQDs: cf.nsqds, BinDir: cf.binDir, Stock: stock, Seed: seed, NoDisks: cf.noDisks, OlderBinDir: cf.olderBinDir,
		Programs: map[string]localcluster.Program{}, MinTimeout: cf.minTimeout,
	}
	args := []string{"--inactive-producer-timeout=" + cf.inactive.String(), "--tombstone-lifetime=" + cf.tombstone.String()}
	if stock {
		opts.Programs["nsqlookupd"] = localcluster.Program{Path: filepath.Join(cf.stockBinDir, "nsqlookupd"), Args: args}
		opts.Programs["nsqd"] = localcluster.Program{Path: filepath.Join(cf.stockBinDir, "nsqd")}
	} else {
		program := localcluster.Program{Args: append(args, "--session-grace="+cf.grace.String())}
		if cf.olderBinDir != "" {
			program.Path = filepath.Join(cf.olderBinDir, "nsqlookupd")
		}
		opts.Programs["nsqlookupd"] = program
		if cf.copies {
			opts.NSQDs = max(opts.NSQDs, minReplicationNSQDs)
			opts.Programs["nsqd"] = localcluster.Program{
				// --copies-required is explicit, because --bin-dir may have an nsqd of 0.12.0.
				Args: []string{"--copies=2", "--copies-required=2", "--takeover-after=" + drill.TakeoverAfter.String()},
			}
		}
	}

	switch cf.env {
	case "processes":
		return env.OpenProcesses(opts)
	case "netns":
		return env.OpenNetns(opts)
	case "auto":
		why := env.NetnsMissing()
		if why == "" {
			return env.OpenNetns(opts)
		}
		cf.say("using --env=processes, because " + why)
		return env.OpenProcesses(opts)
	}
	return nil, fmt.Errorf("--env=%s: must be auto, processes or netns", cf.env)
}

// validateUpstream returns an error if the flags do not allow starting an upstream NSQ cluster.
func (cf *clusterFlags) validateUpstream() error {
	switch {
	case cf.running():
		return errors.New("--against=stock requires a cluster that nsqdrill starts; remove --lookupd-http-address")
	case cf.compose != "" || cf.composeProject != "":
		return errors.New("--against=stock requires a cluster that nsqdrill starts as local processes; " +
			"remove --compose and --compose-project")
	case cf.stockBinDir == "":
		return errors.New("testing upstream NSQ requires --stock-bin-dir, the directory that contains its nsqlookupd and nsqd")
	}
	for _, name := range []string{"nsqlookupd", "nsqd"} {
		if _, err := os.Stat(filepath.Join(cf.stockBinDir, name)); err != nil {
			return fmt.Errorf("find upstream NSQ in --stock-bin-dir: %w", err)
		}
	}
	return nil
}

func (cf *clusterFlags) openRunning(ctx context.Context, dir string) (env.Env, error) {
	begin, err := commands("--exec-begin", cf.begin)
	if err != nil {
		return nil, err
	}
	end, err := commands("--exec-end", cf.end)
	if err != nil {
		return nil, err
	}
	shown, err := cf.shows.Read(os.LookupEnv)
	if err != nil {
		return nil, err
	}
	return env.OpenHooks(ctx, env.HooksOptions{
		Lookupds: cf.lookupds, NSQDs: cf.nsqdHTTP, Shown: shown, Begin: begin, End: end, Dir: dir, MinTimeout: cf.minTimeout,
	})
}

func commands(flag string, words []string) (map[env.Kind]string, error) {
	out := make(map[env.Kind]string, len(words))
	for _, w := range words {
		kinds, command, ok := strings.Cut(w, "=")
		if !ok || command == "" {
			return nil, fmt.Errorf("%s=%s: must have the form KIND=COMMAND, where KIND is a fault kind such as kill", flag, w)
		}
		for kind := range strings.SplitSeq(kinds, ",") {
			out[env.Kind(kind)] = command
		}
	}
	return out, nil
}

// applyDefaults uses nsqlookupd's default for --inactive-producer-timeout if the flag was not given
// and nsqdrill does not configure the members.
func (cf *clusterFlags) applyDefaults(cmd *cobra.Command) {
	if (cf.external() || cf.compose != "") && !cmd.Flags().Changed("inactive-producer-timeout") {
		cf.inactive = stockInactive
	}
}

// An availability has the reason why each drill and fault kind is unavailable, or "".
type availability struct {
	drills map[*drill.Drill]string
	kinds  map[env.Kind]string
}

// availability opens and closes the cluster to find out what can run on it.
func (cf *clusterFlags) availability(ctx context.Context) (availability, error) {
	a := availability{drills: make(map[*drill.Drill]string), kinds: make(map[env.Kind]string)}
	dir, err := os.MkdirTemp("", "nsqdrill-")
	if err != nil {
		return a, err
	}
	defer os.RemoveAll(dir)
	e, err := cf.open(ctx, dir, false, 1)
	if err != nil {
		return a, err
	}

	for _, d := range drill.Catalogue {
		a.drills[d] = d.Unavailable(e)
		if cf.olderBinDir != "" && d.Name != "rolling-upgrade" {
			a.drills[d] = "--older-bin-dir requires rolling-upgrade to be the only drill"
		}
	}
	for _, k := range env.Kinds() {
		a.kinds[k] = e.Missing(k)
	}
	return a, e.Close()
}
