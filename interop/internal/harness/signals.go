package harness

import (
	"bytes"
	"fmt"
	"net/http"
)

// HandlesSignals returns an error if bin is upstream's nsqd or nsqlookupd, and its process at the
// HTTP address addr has not installed its signal handlers yet. It returns nil for other programs.
//
// Upstream's daemons start to serve requests before they install the handlers. In that interval,
// SIGTERM kills them without a graceful shutdown. nsqraft's daemons install the handlers first.
// Upstream's nsqadmin cannot be checked, because it serves no goroutine profile.
func HandlesSignals(bin, addr string) error {
	if bin != UpstreamBin("nsqd") && bin != UpstreamBin("nsqlookupd") {
		return nil
	}

	profile, err := Request("GET", addr, "/debug/pprof/goroutine?debug=1", "")
	if err != nil {
		return err
	}
	if profile.Status != http.StatusOK {
		return fmt.Errorf("read the goroutine profile of %s: status %d: %s", bin, profile.Status, profile.Body)
	}

	// Notify starts the loop after it has enabled SIGINT, but before it enables SIGTERM.
	called := bytes.Contains(profile.Body, []byte("os/signal.loop"))
	running := bytes.Contains(profile.Body, []byte("os/signal.Notify"))
	if !called || running {
		return fmt.Errorf("%s has not installed its signal handlers", bin)
	}
	return nil
}
