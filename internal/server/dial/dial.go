// Package dial opens TCP connections to named peers while DNS is slow or unavailable.
//
// A resolver waits 5 s for a silent name server before it asks the next one. A net.Dialer
// with a shorter deadline cancels the lookup, and every retry starts at the silent server
// again. Here a lookup outlives the dial that started it, and later dials use its result.
package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout allows for a silent name server on each of several search domains.
	lookupTimeout = time.Minute
	// lookupGrace is how long a lookup may run before dials use the previous result.
	lookupGrace = 100 * time.Millisecond
	// fallbackDelay is the head start of each address of a host over the next one.
	fallbackDelay = 250 * time.Millisecond
	// maxHosts bounds the cache. Beyond it, the least recently resolved host is evicted.
	maxHosts = 4096
)

// A Dialer resolves the host name on every dial, and falls back to the last known addresses
// when the lookup is slow or fails. It forgets them when DNS reports that the name does not
// exist. The zero value is ready to use. A Dialer is safe for concurrent use.
type Dialer struct {
	// Replacement, if not nil, opens all connections in place of DNS and TCP. Simulations set it.
	Replacement func(ctx context.Context, address string) (net.Conn, error)

	// Tests replace these. Nil selects package net.
	lookupHost func(ctx context.Context, host string) ([]string, error)
	dialIP     func(ctx context.Context, network, address string) (net.Conn, error)

	mu      sync.Mutex
	hosts   map[string]*lookup // the latest lookup of each host
	closed  bool
	lookups sync.WaitGroup
}

// A lookup is one DNS query, shared by the dials that start while it runs.
type lookup struct {
	started  time.Time
	previous []string // the last known addresses when it started
	cancel   context.CancelFunc

	done  chan struct{} // closed when addrs and err are set
	addrs []string
	err   error
}

// DialContext connects to address, a host:port, as net.Dialer.DialContext does.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.Replacement != nil {
		return d.Replacement(ctx, address)
	}
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return d.connect(ctx, network, address)
	}
	addrs, err := d.resolve(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return d.connectAny(ctx, network, ordered(ctx, addrs), port)
}

// DialTLS connects to address over TCP and completes a TLS handshake. The certificate is
// verified against the host in address, unless config sets ServerName. Config may be nil.
func (d *Dialer) DialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	raw, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	if config == nil {
		config = new(tls.Config)
	}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // the dial has validated it
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// Close cancels the running lookups and waits for them. Later dials to host names fail with
// net.ErrClosed. Open connections are not affected. The error is always nil.
func (d *Dialer) Close() error {
	d.mu.Lock()
	d.closed = true
	for _, l := range d.hosts {
		l.cancel()
	}
	d.mu.Unlock()
	d.lookups.Wait()
	return nil
}

func (d *Dialer) resolve(ctx context.Context, host string) ([]string, error) {
	l, err := d.startLookup(host, 0)
	if err != nil {
		return nil, err
	}
	var slow <-chan time.Time
	if len(l.previous) > 0 {
		slow = time.After(lookupGrace - time.Since(l.started))
	}
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-slow:
		return l.previous, nil
	case <-ctx.Done():
		return nil, &net.DNSError{
			Name: host, Err: "no answer from the name server yet",
			UnwrapErr: ctx.Err(), IsTimeout: errors.Is(ctx.Err(), context.DeadlineExceeded),
		}
	}
}

// startLookup returns the running lookup of host, or one that started less than maxAge ago. If there
// is neither, it starts one.
func (d *Dialer) startLookup(host string, maxAge time.Duration) (*lookup, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, net.ErrClosed
	}
	var previous []string
	switch last := d.hosts[host]; {
	case last != nil:
		select {
		case <-last.done:
			if time.Since(last.started) < maxAge {
				return last, nil
			}
			previous = last.addrs
		default:
			return last, nil
		}
	case d.hosts == nil:
		d.hosts = make(map[string]*lookup)
	case len(d.hosts) >= maxHosts:
		d.evictLocked()
	}
	lookupHost := d.lookupHost
	if lookupHost == nil {
		lookupHost = systemLookup
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	l := &lookup{started: time.Now(), previous: previous, cancel: cancel, done: make(chan struct{})}
	d.hosts[host] = l
	d.lookups.Go(func() {
		defer close(l.done)
		defer cancel()
		l.addrs, l.err = lookupHost(ctx, host)
		if dns, ok := errors.AsType[*net.DNSError](l.err); ok && !dns.IsNotFound && len(previous) > 0 {
			l.addrs, l.err = previous, nil
		}
	})
	return l, nil
}

// systemLookup uses LookupIPAddr because LookupHost waits for a silent name server even after
// ctx is canceled, which would delay Close.
func systemLookup(ctx context.Context, host string) (addrs []string, err error) {
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Name: host, Err: "no addresses", IsNotFound: true}
	}
	for _, ip := range ips {
		addrs = append(addrs, ip.String())
	}
	return addrs, err
}

func (d *Dialer) evictLocked() {
	oldest := ""
	for host, l := range d.hosts {
		if oldest == "" || l.started.Before(d.hosts[oldest].started) {
			oldest = host
		}
	}
	d.hosts[oldest].cancel()
	delete(d.hosts, oldest)
}

func (d *Dialer) connect(ctx context.Context, network, address string) (net.Conn, error) {
	if d.dialIP != nil {
		return d.dialIP(ctx, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// connectAny returns the first connection to any of addrs, or else the first error. Attempts
// overlap, so that a silent address does not use up the deadline.
func (d *Dialer) connectAny(ctx context.Context, network string, addrs []string, port string) (conn net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	for running := 0; running > 0 || len(addrs) > 0; {
		var next <-chan time.Time
		if len(addrs) > 0 {
			address := net.JoinHostPort(addrs[0], port)
			addrs = addrs[1:]
			running++
			next = time.After(fallbackDelay)
			go func() {
				conn, err := d.connect(ctx, network, address)
				results <- result{conn, err}
			}()
		}
		select {
		case <-next:
		case r := <-results:
			running--
			switch {
			case r.err == nil && conn == nil:
				conn, err = r.conn, nil
				addrs = nil // start no further attempt
				cancel()
			case r.err == nil:
				r.conn.Close()
			case conn == nil && err == nil:
				err = r.err
			}
		}
	}
	return conn, err
}
