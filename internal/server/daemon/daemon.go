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

	_ "nsqraft/internal/server/localtime" // log lines use local time
)

// healthTimeout bounds CheckHealth.
const healthTimeout = 3 * time.Second

// Main tunes the garbage collector, calls run with the process's arguments and environment, and
// exits with the returned code. The caller's deferred functions do not run.
func Main(run func(args []string, env func(string) (string, bool), stdout, stderr io.Writer) int) {
	ballast := tuneCollector(MemoryLimit())
	installGauge(MemoryLimit(), int64(len(ballast)))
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
