package limits

import (
	"bytes"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/interop/host"
)

var (
	binDir    = flag.String("bin-dir", "", "absolute path of the static nsqd and nsqlookupd to test; by default, they are built")
	seedCount = flag.Uint64("seeds", 2, "number of seeds")
	onlySeed  = flag.Uint64("seed", 0, "run only this seed")
	seedLimit = flag.Int("limit", 0, "memory limit of the seeds, in MiB; by default, it follows upstream's peak")
)

var (
	// image names an empty image, into which a container mounts its program.
	image = "nsqraft-limits:" + strings.ToLower(rand.Text())

	// upstreamDir is the directory of upstream's nsqd.
	upstreamDir string
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer docker(nil, "image", "rm", image)
	m.Run()
}

// prepare builds the programs and the image. Unlike the harness, it omits the tag "invariants", whose
// checks allocate memory.
func prepare() error {
	cache, err := filepath.Abs("../bin/limits")
	if err != nil {
		return err
	}
	upstreamDir = filepath.Join(cache, "stock")
	if err := host.Build("..", upstreamDir+"/", "github.com/nsqio/nsq/apps/nsqd"); err != nil {
		return err
	}
	if *binDir == "" {
		*binDir = filepath.Join(cache, "ours")
		if err := host.Build("../..", *binDir+"/", "./cmd/nsqd", "./cmd/nsqlookupd"); err != nil {
			return err
		}
	}

	emptyArchive := make([]byte, 1024)
	if _, err := docker(bytes.NewReader(emptyArchive), "import", "-", image); err != nil {
		return fmt.Errorf("these tests require a Docker Engine: %w", err)
	}
	return nil
}
