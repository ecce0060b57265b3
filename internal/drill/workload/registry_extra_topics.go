package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
)

const (
	// crowdTopicsPerNSQD is the number of topics per nsqd in Crowd. It is small so that little work is
	// repeated after a lost connection. crowdTries is the number of attempts per nsqd, and
	// crowdComing is how many nsqds register concurrently.
	crowdTopicsPerNSQD = 500
	crowdTries         = 10
	crowdComing        = 6
	// crowdDisconnectPause is the pause between two disconnects. Removing an nsqd's topics occupies
	// every member for several milliseconds, and other clients must still be able to register.
	crowdDisconnectPause = 10 * time.Millisecond
	// crowdPipelineDepth is how many REGISTERs are sent before their answers are read.
	crowdPipelineDepth = 100
	// crowdLetters is the alphabet of the topic names. The names are random so that snapshots
	// do not compress.
	crowdLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	crowdName    = 54 // letters before #ephemeral, which gives the maximum name length
)

// Crowd enlarges the registry by registering the given number of ephemeral topics from
// simulated nsqds, through the first member. Calling leave disconnects the nsqds, which removes the
// topics. Only the connections are recorded in the history. No further nsqd starts after one has
// failed. leave is never nil.
func (w *Workload) Crowd(ctx context.Context, topics int) (leave func(), err error) {
	all := make([]*session, (topics+crowdTopicsPerNSQD-1)/crowdTopicsPerNSQD)
	registering, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var coming sync.WaitGroup
	places := make(chan struct{}, crowdComing)
	for i := range all {
		coming.Go(func() {
			places <- struct{}{}
			defer func() { <-places }()
			if registering.Err() != nil {
				return
			}
			s, err := w.connectWithTopics(ctx, min(topics-i*crowdTopicsPerNSQD, crowdTopicsPerNSQD))
			if err != nil {
				fail(err)
			}
			all[i] = s
		})
	}
	coming.Wait()

	return func() {
		for _, s := range all {
			if s != nil {
				s.close()
				ctxtime.Sleep(ctx, crowdDisconnectPause)
			}
		}
	}, context.Cause(registering)
}

// connectWithTopics connects a new simulated nsqd, registers the given number of topics, and returns its
// session.
func (w *Workload) connectWithTopics(ctx context.Context, topics int) (*session, error) {
	var last error
	for range crowdTries {
		s := w.connect(ctx, w.rec.Client(), w.nodes[0], w.names.producer("c", int(w.made.Add(1))), ourTimeout)
		if s != nil {
			last = s.crowd(ctx, topics)
			if last == nil {
				return s, nil
			}
			s.lose(last)
		}
		if !ctxtime.Sleep(ctx, maxBackoff/10) {
			break
		}
	}
	return nil, fmt.Errorf("a simulated nsqd could not register %d topics: %w", topics, errors.Join(ctx.Err(), last))
}

// crowd registers the given number of topics with random names.
func (s *session) crowd(ctx context.Context, topics int) error {
	for ; topics > 0; topics -= crowdPipelineDepth {
		n := min(topics, crowdPipelineDepth)
		if err := s.commitBatch(ctx, randomRegistrations(n), n); err != nil {
			return err
		}
	}
	return nil
}

// randomRegistrations returns n REGISTER commands for ephemeral topics with random names.
func randomRegistrations(n int) (lines []byte) {
	for range n {
		lines = append(lines, "REGISTER "...)
		for range crowdName {
			lines = append(lines, crowdLetters[rand.IntN(len(crowdLetters))])
		}
		lines = append(lines, "#ephemeral\n"...)
	}
	return lines
}

// burstInterval is the time between two bursts of registrations.
const burstInterval = 250 * time.Millisecond

// Bursts makes the cluster write log entries of several kilobytes until stop is called. A
// simulated nsqd repeatedly sends a batch of registrations to member. It ignores the responses,
// because the cluster may be unable to commit. Only the connection is recorded in the history.
func (w *Workload) Bursts(ctx context.Context, member string) (stop func()) {
	var s *session
	if i := slices.IndexFunc(w.nodes, func(n *daemon) bool { return n.Name == member }); i >= 0 {
		s = w.connect(ctx, w.rec.Client(), w.nodes[i], w.names.producer("c", int(w.made.Add(1))), ourTimeout)
	}
	if s == nil {
		return func() {} // the drill is inconclusive if its fault has no effect
	}
	ctx, cancel := context.WithCancel(ctx)
	var sending sync.WaitGroup
	sending.Go(func() {
		defer s.close()
		every(ctx, burstInterval, func() {
			s.conn.SetWriteDeadline(time.Now().Add(burstInterval))
			if _, err := s.conn.Write(randomRegistrations(crowdPipelineDepth)); err != nil {
				cancel()
			}
		})
	})
	return func() { cancel(); sending.Wait() }
}

// commitBatch sends n commands without recording them. It repeats them while any is
// answered with PENDING, for at most the session's timeout.
func (s *session) commitBatch(ctx context.Context, lines []byte, n int) error {
	s.conn.SetDeadline(time.Now().Add(s.timeout))
	for {
		if _, err := s.conn.Write(lines); err != nil {
			return err
		}
		committed := true
		for range n {
			switch answer, err := wire.ReadBody(s.in, maxAnswer); {
			case err != nil:
				return err
			case string(answer) == wire.Pending:
				committed = false
			case string(answer) != "OK":
				return errors.New(string(answer))
			}
		}
		if committed || !ctxtime.Sleep(ctx, confirmInterval) {
			return ctx.Err()
		}
	}
}
