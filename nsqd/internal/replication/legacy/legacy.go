package legacy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/replication"
)

// requestTimeout bounds the requests to the registry about one copy.
const requestTimeout = 5 * time.Second

// Lookupd is the part of lookup.Client that this package uses.
type Lookupd interface {
	Call(ctx context.Context, r lookup.Request, v any) error
	Committed() bool
}

// Options configure a Service.
type Options struct {
	*replication.Options

	DataPath string
	Store    diskqueue.Options
	Lookupd  Lookupd
	Peers    replication.Peers
}

func (o *Options) path(name string) string { return filepath.Join(o.DataPath, name) }

// A Service implements replication.Legacy.
type Service struct {
	*Replica
	*Primary

	stop    context.CancelFunc // nil before Run
	running sync.WaitGroup
}

// Open loads the files in format 1. It precedes replication.Open, whose result is passed to Attach.
func Open(o *Options) (*Service, error) {
	p, err := openPrimary(o)
	if err != nil {
		return nil, err
	}
	r, err := openReplica(o)
	if err != nil {
		return nil, err
	}
	return &Service{Replica: r, Primary: p}, nil
}

// Attach must be called before any other method.
func (s *Service) Attach(n *replication.Node) { s.Replica.node, s.Primary.own = n, n.Primary }

// Run starts the background work. The nsqd must be registering with the nsqlookupds.
func (s *Service) Run() {
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.running.Go(func() { s.Replica.run(ctx) })
	s.running.Go(func() { s.Primary.run(ctx) })
}

// Stop ends the background work. The queues can be closed afterwards.
func (s *Service) Stop() {
	if s.stop != nil {
		s.stop()
	}
	s.running.Wait()
}

// Close is called after Stop, once the queues and all sessions are closed.
func (s *Service) Close() error { return errors.Join(s.Replica.keeper.Close(), s.Primary.close()) }

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// assignment returns the registry's assignment of a replica to a primary. It is zero if there is
// none.
func (o *Options) assignment(ctx context.Context, primary string) (c cluster.Copy, err error) {
	query := url.Values{"id": {primary}, "consistent": {"true"}}
	err = o.Lookupd.Call(ctx, lookup.Request{Method: http.MethodGet, Path: "/copies", Query: query}, &c)
	if refused, ok := errors.AsType[*lookup.StatusError](err); ok && (refused.Code() == "NO_COPIES" || refused.UnknownPath()) {
		return cluster.Copy{}, nil
	}
	return c, err
}

func (o *Options) post(ctx context.Context, path string, query url.Values) error {
	return o.Lookupd.Call(ctx, lookup.Request{Method: http.MethodPost, Path: path, Query: query}, new(cluster.Copy))
}

// final reports whether a request to the registry has succeeded or was refused, so that repeating
// it is useless.
func final(err error) bool {
	refused, ok := errors.AsType[*lookup.StatusError](err)
	return err == nil || (ok && refused.Status < http.StatusInternalServerError)
}
