package backend

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/reload"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// Config configures a Backend. Client, Log and the Count functions are required.
type Config struct {
	Client               *clusterinfo.Client
	Lookupds, NSQDs      []string // HTTP addresses of the polled daemons; only one list may be set
	PollInterval         time.Duration
	ConnectTimeout       time.Duration // for peeks and notifications
	RequestTimeout       time.Duration // for one request to a daemon or to the notification endpoint
	NotificationEndpoint string        // "": send no notifications
	DisableMessageView   bool
	Log                  hclog.Logger
	Address              string         // names this nsqadmin in problems
	Reloads              *reload.Status // of its own files; may be nil

	// MinTimeout is the least time after which a poll or a peek gives up on a silent daemon. Tests on the
	// real clock set it, so that a slow machine does not reach the defaults. It is 0 in production.
	MinTimeout time.Duration
	// Dial opens the connections to the notification endpoint; nil: TCP. Simulations set it.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// CountAction is called for each action with its outcome: done, partial, failed or unknown.
	CountAction func(action, outcome string)
	// CountNotification is called for each notification with its result: sent, failed or dropped.
	CountNotification func(result string)
}

// A Backend holds nsqadmin's state. Its components supply most of its methods. It is safe for
// concurrent use.
type Backend struct {
	*monitor       // the newest View
	*recorder      // the history, the audit log and the verdict
	*executor      // actions
	*messageReader // message bodies
	*clientLists   // client lists

	stopping context.Context
	journal  *audit.JournalSync
	wg       sync.WaitGroup
}

// New returns a Backend without starting it. Polling, peeks and notifications end when stopping ends.
func New(stopping context.Context, c Config) *Backend {
	m := newMonitor(c)
	history := series.NewHistory()
	activity := audit.NewLog(time.Now())
	silences := &silences{client: c.Client, lookupds: m.Lookupds}
	return &Backend{
		monitor:  m,
		recorder: &recorder{history: history, activity: activity, silences: silences, address: c.Address, reloads: c.Reloads},
		executor: &executor{
			client: c.Client, requestTimeout: c.RequestTimeout, monitor: m, history: history, silences: silences,
			activity: activity, notifier: newNotifier(c), count: c.CountAction, log: c.Log,
		},
		messageReader: &messageReader{
			client: c.Client, monitor: m, disabled: c.DisableMessageView, connectTimeout: c.ConnectTimeout,
			peeks: make(chan struct{}, maxPeeks), stopping: stopping, minTimeout: c.MinTimeout,
		},
		clientLists: newClientLists(c.Client, m.View, c.RequestTimeout),
		stopping:    stopping,
		journal:     audit.NewJournalSync(activity, c.Client, m.Lookupds, c.Log),
	}
}

// Start starts the background goroutines. It must be called at most once.
func (b *Backend) Start() {
	b.wg.Go(func() { b.monitor.poller.Run(b.stopping) })
	b.wg.Go(func() { b.recorder.run(b.stopping, b.monitor, b.journal) })
	b.wg.Go(func() { b.recorder.silences.run(b.stopping) })
	b.wg.Go(func() { b.journal.Follow(b.stopping) })
	b.wg.Go(func() { b.journal.WritePending(b.stopping) })
	b.wg.Go(func() { b.executor.notifier.run(b.stopping) })
}

// Close waits for all goroutines and writes the remaining audit log events to the nsqlookupds. The
// context given to New must have ended. Call Close after the last request, so that it includes the
// last action.
func (b *Backend) Close() {
	b.clientLists.close()
	b.wg.Wait()
	b.journal.Flush()
}

// SetLookupds replaces the nsqlookupds that are polled and that store the audit log. It takes ownership
// of addresses.
func (b *Backend) SetLookupds(addresses []string) {
	b.monitor.setLookupds(addresses)
	b.journal.Reconnect()
}
