package harness

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"nsqraft/interop/host"
)

// Against selects the nsqlookupd and nsqd under test: "ours" (nsqraft) or "stock" (upstream NSQ).
// With "stock", no nsqraft program is built, and nsqraft's additional guarantees cannot be tested.
var Against = flag.String("against", "ours", "implementation under test: ours (nsqraft) or stock (upstream NSQ)")

// Race builds the nsqraft programs with the race detector, which makes them several times
// slower. A data race in a Process fails the test that started it.
var Race = flag.Bool("race-ours", false, "build the nsqraft programs with the race detector")

const upstreamApps = "github.com/nsqio/nsq/apps/"

// binDir caches the binaries between runs, so that only changed programs are linked again.
const binDir = "bin"

// Programs lists the programs that exist in both upstream NSQ and nsqraft.
var Programs = []string{"nsqlookupd", "nsqd", "nsqadmin", "nsq_stat", "nsq_tail", "nsq_to_file", "nsq_to_http", "nsq_to_nsq", "to_nsq"}

// UpstreamBin returns the path of an upstream NSQ binary, relative to the interop directory.
func UpstreamBin(app string) string { return filepath.Join(binDir, "stock", app) }

// NSQRaftBin returns the path of an nsqraft binary, relative to the interop directory.
func NSQRaftBin(app string) string { return filepath.Join(binDir, "ours", app) }

// Main is the TestMain of every interop package. It changes to the interop directory, to which
// all paths in the tests are relative, builds the programs, runs the tests and exits.
func Main(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == WithoutSync {
		fmt.Fprintln(os.Stderr, runWithoutSync(os.Args[2:]))
		os.Exit(1)
	}
	flag.Parse()
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// prepare changes from the package's directory to the interop directory and builds the programs.
// The first test binary links them. The others wait for it and find them up to date.
func prepare() error {
	if err := os.Chdir(".."); err != nil {
		return err
	}
	lock, err := lockBinDir("programs")
	if err != nil {
		return err
	}
	defer lock.Close()
	return build()
}

// lockBinDir waits for the exclusive lock with the given name, which excludes other goroutines
// and other test binaries. Closing the result releases the lock.
func lockBinDir(name string) (io.Closer, error) {
	if err := os.MkdirAll(binDir, 0o755); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(binDir, name+".lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		file.Close()
		return nil, fmt.Errorf("lock %s: %w", file.Name(), err)
	}
	return file, nil
}

// build builds every binary that the tests start. The binaries are statically linked, like those of
// a release.
func build() error {
	if *Against != "ours" && *Against != "stock" {
		return fmt.Errorf("-against=%s: want ours or stock", *Against)
	}
	var upstream []string
	for _, app := range Programs {
		upstream = append(upstream, upstreamApps+app)
	}
	if err := host.Build(".", UpstreamBin("")+"/", upstream...); err != nil {
		return fmt.Errorf("build upstream NSQ: %w", err)
	}
	if *Against == "stock" {
		return nil
	}
	out, err := filepath.Abs(NSQRaftBin(""))
	if err != nil {
		return err
	}
	nsqraft := []string{"-tags=invariants", "./cmd/..."} // nsqd's queues check their counters
	if *Race {
		nsqraft = append([]string{"-race"}, nsqraft...)
		// By default, the race detector delays every exit by one second.
		os.Setenv("GORACE", "atexit_sleep_ms=0") // fails only for an invalid name
	}
	// The parent directory is the root of the nsqraft module.
	if err := host.Build("..", out+"/", nsqraft...); err != nil {
		return fmt.Errorf("build nsqraft: %w", err)
	}
	return nil
}

// Daemons names the server programs.
var Daemons = []string{"nsqlookupd", "nsqd", "nsqadmin"}

// UtilityBin returns the path of the program app: nsqraft's if which is "ours", otherwise
// upstream's.
func UtilityBin(which, app string) string {
	if which == "ours" {
		return NSQRaftBin(app)
	}
	return UpstreamBin(app)
}

// SkipAgainstUpstream skips the test if the nsqraft programs are not built (-against=stock).
func SkipAgainstUpstream(t *testing.T) {
	if *Against != "ours" {
		t.Skip("the nsqraft programs are not built with -against=stock")
	}
}
