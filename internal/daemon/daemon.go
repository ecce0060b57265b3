// Package daemon provides the process lifecycle that the daemons share: startup, signal
// handling, shutdown, the version string and the container health check.
package daemon

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"time"

	_ "nsqraft/internal/localtime" // log lines use local time
	"nsqraft/internal/pacing"
)

// ballastSize is the size in bytes of the heap ballast; see Main.
const ballastSize = 32 << 20

// healthTimeout bounds CheckHealth.
const healthTimeout = 3 * time.Second

// Main calls run with the process's arguments and environment, and exits with the returned
// code. The caller's deferred functions do not run.
//
// Main keeps a heap ballast that is never accessed, so it uses address space but no physical
// memory. The garbage collector counts it as live and therefore runs less often. Without it, a
// small heap under load is collected dozens of times per second. Resident memory grows by at
// most ballastSize, and GOMEMLIMIT still applies. Unless GOGC is set, package pacing lowers
// the collector's headroom while the process allocates slowly or has large indexes.
func Main(run func(args []string, env func(string) (string, bool), stdout, stderr io.Writer) int) {
	ballast := make([]byte, ballastSize)
	if os.Getenv("GOGC") == "" {
		pacing.Start(ballastSize)
	}
	code := run(os.Args[1:], os.LookupEnv, os.Stdout, os.Stderr)
	runtime.KeepAlive(ballast)
	os.Exit(code)
}

// Version returns the version line of the program called app, in upstream NSQ's format.
func Version(app, version string) string {
	return fmt.Sprintf("%s v%s (built w/%s)", app, version, runtime.Version())
}

// CheckHealth requests url once and returns an exit code: 0 for status 200, otherwise 1. It
// writes the reason for a failure to stderr.
func CheckHealth(url string, stderr io.Writer) int {
	ctx, cancel := context.WithTimeout(context.Background(), healthTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		fmt.Fprintf(stderr, "%s returned %s\n", url, resp.Status)
		return 1
	}
	return 0
}
