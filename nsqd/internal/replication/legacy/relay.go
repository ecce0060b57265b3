package legacy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/replication"
)

const (
	// reassignInterval is the interval at which an assignment is repeated, because the registry may
	// have lost its data.
	reassignInterval = 10 * time.Second
	// maxResponse bounds the responses to KEEP and TAKE, in bytes.
	maxResponse = 16 << 10
)

// Relay implements replication.Legacy.
func (p *Primary) Relay(ctx context.Context, l *replication.Link, conn *replication.Conn) error {
	if err := p.mark(); err != nil {
		return err
	}
	if previous, _ := p.Recalled(); previous == l.Holder() { // it can fail over during the resend
		l.Assign(nil)
	}
	var assigning sync.WaitGroup
	defer assigning.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return l.Translate(&keepStream{
		id: p.o.ID, address: p.o.Self().HTTP, takeoverAfter: p.o.TakeoverAfter,
		send:      func(command []byte) error { return sendKeep(conn, command) },
		completed: func() { assigning.Go(func() { p.keepAssigned(ctx, l) }) },
	})
}

func sendKeep(conn *replication.Conn, command []byte) error {
	if _, err := conn.Write(command); err != nil {
		return err
	}
	_, err := conn.Response(maxResponse)
	if errors.Is(err, replication.ErrUnknownCommand) {
		return fmt.Errorf("KEEP: %w", err)
	}
	return err
}

// keepAssigned records the link's holder as the complete replica, repeatedly until ctx is done.
func (p *Primary) keepAssigned(ctx context.Context, l *replication.Link) {
	for assigned := false; ; {
		err := p.assign(ctx, l.Holder())
		if refused, ok := errors.AsType[*lookup.StatusError](err); ok && refused.UnknownPath() {
			err = replication.ErrUnsupported
		}
		if ctx.Err() != nil {
			return
		}
		pause := time.Second
		l.Assign(err)
		if err == nil {
			p.remember(l.Holder())
			if !assigned {
				p.o.Log.Info("all messages are replicated to " + l.Address() + ", in the protocol of version 0.4.0")
			}
			assigned = true
			pause = reassignInterval
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}
