package lookup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"nsqraft/internal/api/wire"
)

// errOtherMember means that a discovered address does not lead to the member that advertised it.
var errOtherMember = errors.New("the server is not the expected member of this nsqd's cluster, or has not rejoined it yet")

// A target is the member to which a fallback link connects.
type target struct {
	// Read-only.
	memberID
	addresses []string      // at least one
	detached  chan struct{} // closed by detach
	detach    func()        // makes the link send wire.DetachCommand and end

	current atomic.Int32 // the index of the address that last led to the member
}

func newTarget(id memberID, addresses []string) *target {
	detached := make(chan struct{})
	return &target{memberID: id, addresses: addresses, detached: detached, detach: sync.OnceFunc(func() { close(detached) })}
}

func newFallbackLink(c *Client, t *target) *link {
	l := newLink(c, t.addresses[0])
	l.target = t
	// The topics store the names of their sources, and a discovered address belongs only in hintFile.
	l.source = newSource(t.cluster + "/" + t.node)
	l.source.fallback = true
	return l
}

// detached returns a channel that is closed when the link is no longer needed. It is nil unless l is a
// fallback link.
func (l *link) detached() <-chan struct{} {
	if l.target == nil {
		return nil
	}
	return l.target.detached
}

// dialled returns the address of the link's current or last connection.
func (l *link) dialled() string {
	if l.target == nil {
		return l.addr
	}
	return l.target.addresses[l.target.current.Load()]
}

// dial connects to the nsqlookupd. The caller must send preamble before its first command.
func (l *link) dial(ctx context.Context) (conn net.Conn, preamble string, err error) {
	t := l.target
	if t == nil {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err = l.client.connect(ctx, l.addr)
		return conn, magicV1, err
	}

	// A fallback link tries each address of its member, beginning with the last one that worked.
	// connectToMember has already sent the preamble.
	first := int(t.current.Load())
	for n := range t.addresses {
		i := (first + n) % len(t.addresses)
		if conn, err = l.client.connectToMember(ctx, t.addresses[i], t.memberID); err == nil {
			t.current.Store(int32(i))
			return conn, "", nil
		}
	}
	return nil, "", err
}

// connectToMember returns a connection to addr on which the given member has confirmed its identity. The
// check must precede IDENTIFY, with which any other nsqlookupd would list this nsqd.
func (c *Client) connectToMember(ctx context.Context, addr string, id memberID) (net.Conn, error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.connect(dialing, addr)
	if err != nil {
		return nil, err
	}

	asking, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	stopClosing := context.AfterFunc(asking, func() { conn.Close() })
	err = confirmMember(conn, id)
	if !stopClosing() { // the timeout has closed the connection
		err = asking.Err()
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("confirm member %q at %s: %w", id.node, addr, err)
	}
	return conn, nil
}

func confirmMember(conn net.Conn, id memberID) error {
	if _, err := io.WriteString(conn, magicV1+wire.FallbackCommand(id.cluster, id.node)+"\n"); err != nil {
		return err
	}
	body, err := wire.ReadBody(bufio.NewReader(conn), maxAnswer)
	if err == nil && string(body) != "OK" {
		return errOtherMember
	}
	return err
}
