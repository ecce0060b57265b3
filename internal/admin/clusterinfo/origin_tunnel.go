package clusterinfo

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
)

// Tunnel returns the address at which go-nsq reaches the nsqd that advertises the TCP address. That is normally
// the same address. The caller must call release, which may close the connections.
//
// go-nsq has no custom dialer, and verifies certificates for the host that it dials. For an nsqd that is
// reached at its origin, the result is therefore a forwarded port on the advertised loopback host.
func (c *Client) Tunnel(ctx context.Context, advertised string) (address string, release func(), err error) {
	o := c.originAtTCP(advertised)
	if o == nil {
		return advertised, func() {}, nil
	}
	if at, err := o.locate(ctx); err == nil && at.host == "" {
		return advertised, func() {}, nil
	}

	host := strings.Trim(o.nsqd.BroadcastAddress, "[]")
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", joinPort(host, 0))
	if err != nil {
		return "", nil, fmt.Errorf("forward a local port to nsqd %s: %w", advertised, err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { c.forward(ctx, conn, advertised) })
		}
	})

	_, port, _ := net.SplitHostPort(listener.Addr().String())
	return net.JoinHostPort(host, port), func() {
		cancel()
		listener.Close()
		wg.Wait()
	}, nil
}

// originAtTCP returns the origin of the nsqd that advertises that TCP address. It returns nil unless there is
// exactly one.
func (c *Client) originAtTCP(address string) (found *origin) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.origins {
		if o == nil || o.nsqd.TCPAddress() != address {
			continue
		}
		if found != nil {
			return nil
		}
		found = o
	}
	return found
}

// dialTCP connects to the nsqd that advertises that TCP address.
func (c *Client) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	if o := c.originAtTCP(address); o != nil {
		return o.dial(ctx, "tcp", address)
	}
	return c.opts.dial(ctx, "tcp", address)
}

// forward connects local to an nsqd until either side closes or ctx is done. It closes local, which is how the
// consumer learns of any error.
func (c *Client) forward(ctx context.Context, local net.Conn, advertised string) {
	defer local.Close()
	remote, err := c.dialTCP(ctx, advertised)
	if err != nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		cancel()
	}
	var wg sync.WaitGroup
	wg.Go(func() { pass(remote, local) })
	wg.Go(func() { pass(local, remote) })

	<-ctx.Done()
	local.Close()
	remote.Close()
	wg.Wait()
}
