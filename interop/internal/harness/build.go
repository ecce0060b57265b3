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

// Against is the nsqlookupd, and the nsqd, under test: "ours", or "stock", which needs
// none of ours and cannot hold what we promise beyond stock.
var Against = flag.String("against", "ours", "nsqlookupd and nsqd under test: ours or stock")

// RaceOurs has our daemon report its data races, each of which fails the test that
// it happened in. Such a daemon is several times slower.
var RaceOurs = flag.Bool("race-ours", false, "build our daemons with the race detector")

const stockApps = "github.com/nsqio/nsq/apps/"

// binDir keeps the binaries between runs, so that only what changed is linked again.
const binDir = "bin"

// Programs are those of which there is a stock one and ours.
var Programs = []string{"nsqlookupd", "nsqd", "nsqadmin", "nsq_stat", "nsq_tail", "nsq_to_file", "nsq_to_http", "nsq_to_nsq", "to_nsq"}

// StockBin returns the path of a stock binary.
func StockBin(app string) string { return filepath.Join(binDir, "stock", app) }

// OurBin returns the path of one of our binaries.
func OurBin(app string) string { return filepath.Join(binDir, "ours", app) }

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

// build makes every binary that the tests start. They are static, as in a
// release, so that what is tested is what is shipped.
func build() error {
	if *Against != "ours" && *Against != "stock" {
		return fmt.Errorf("-against=%s: want ours or stock", *Against)
	}
	var stock []string
	for _, app := range Programs {
		stock = append(stock, stockApps+app)
	}
	if err := host.Build(".", StockBin("")+"/", stock...); err != nil {
		return fmt.Errorf("build stock NSQ: %w", err)
	}
	if *Against == "stock" {
		return nil
	}
	out, err := filepath.Abs(OurBin(""))
	if err != nil {
		return err
	}
	ours := []string{"./cmd/..."}
	if *RaceOurs {
		ours = []string{"-race", "./cmd/..."}
		// Else each program waits for a second before it ends.
		os.Setenv("GORACE", "atexit_sleep_ms=0")
	}
	// The parent directory is the module of our programs.
	if err := host.Build("..", out+"/", ours...); err != nil {
		return fmt.Errorf("build our programs: %w", err)
	}
	return nil
}

// Daemons names the server programs.
var Daemons = []string{"nsqlookupd", "nsqd", "nsqadmin"}

// UtilityBin returns the path of the utility that is called stock or ours.
func UtilityBin(which, app string) string {
	if which == "ours" {
		return OurBin(app)
	}
	return StockBin(app)
}

// SkipWithoutOurs skips a test of our utilities where they are not built.
func SkipWithoutOurs(t *testing.T) {
	if *Against != "ours" {
		t.Skip("our utilities are not built")
	}
}
