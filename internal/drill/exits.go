package drill

import (
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	// maxExits is the maximum number of unexpected exits to record. One is already a
	// violation.
	maxExits = 100
	// maxLogEnd is the maximum number of log bytes recorded with each exit.
	maxLogEnd = 4 << 10
)

// A watcher is an environment that reports the processes that exited unexpectedly since the
// previous call of Ended.
type watcher interface{ Ended() []env.Exit }

// watch appends the unexpected process exits since the previous call to h. It does nothing if
// e is not a watcher.
func watch(e env.Env, rec *history.Recorder, h *history.Header) {
	w, ok := e.(watcher)
	if !ok {
		return
	}
	h.Watched = true
	for _, x := range w.Ended() {
		if len(h.Exits) == maxExits {
			continue
		}
		text := x.LogEnd[max(0, len(x.LogEnd)-maxLogEnd):]
		h.Exits = append(h.Exits, history.Exit{At: max(0, rec.Now()-time.Since(x.At)), Node: x.Name, How: x.How, LogEnd: text})
	}
}
