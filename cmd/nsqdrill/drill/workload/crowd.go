package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"nsqraft/internal/wire"
)

const (
	// crowdHas is how many topics each nsqd of a crowd has, so few that little is to be done
	// again when it loses its connection on the way. crowdTries is how often it may, and
	// crowdComing how many come at a time.
	crowdHas    = 500
	crowdTries  = 10
	crowdComing = 6
	// crowdLeaving is the pause between two that leave: each takes topics with it for some
	// milliseconds of every node's time, in which others register too.
	crowdLeaving = 10 * time.Millisecond
	// crowdAhead is how many REGISTERs are sent before their answers are read.
	crowdAhead = 100
	// crowdLetters are those of the topics' names, random so that no snapshot gets smaller
	// by compressing them.
	crowdLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	crowdName    = 54 // letters before #ephemeral, which makes the longest name
)

// Crowd has nsqds register so many topics, which go with them when leave is called. They
// only take room, and nothing of them but the connections of their nsqds is recorded.
// leave is never nil.
func (w *Workload) Crowd(ctx context.Context, topics int) (leave func(), err error) {
	all := make([]*session, (topics+crowdHas-1)/crowdHas)
	errs := make([]error, len(all))
	var coming sync.WaitGroup
	places := make(chan struct{}, crowdComing)
	for i := range all {
		coming.Go(func() {
			places <- struct{}{}
			all[i], errs[i] = w.crowded(ctx, min(topics-i*crowdHas, crowdHas))
			<-places
		})
	}
	coming.Wait()
	return func() {
		for _, s := range all {
			if s != nil {
				s.close()
				sleep(ctx, crowdLeaving)
			}
		}
	}, errors.Join(errs...)
}

// crowded returns the session of a new nsqd that has registered so many topics.
func (w *Workload) crowded(ctx context.Context, topics int) (*session, error) {
	var last error
	for range crowdTries {
		s := w.connect(ctx, w.rec.Client(), w.nodes[0], w.names.producer("c", int(w.made.Add(1))), ourTimeout)
		if s != nil {
			if last = s.crowd(ctx, topics); last == nil {
				return s, nil
			}
			s.lose(last)
		}
		if !sleep(ctx, maxBackoff/10) {
			break
		}
	}
	return nil, fmt.Errorf("a simulated nsqd could not register %d topics: %w", topics, errors.Join(ctx.Err(), last))
}

// crowd registers so many topics of chance names.
func (s *session) crowd(ctx context.Context, topics int) error {
	for ; topics > 0; topics -= crowdAhead {
		var lines []byte
		for range min(topics, crowdAhead) {
			lines = append(lines, "REGISTER "...)
			for range crowdName {
				lines = append(lines, crowdLetters[rand.IntN(len(crowdLetters))])
			}
			lines = append(lines, "#ephemeral\n"...)
		}
		if err := s.commitBatch(ctx, lines, min(topics, crowdAhead)); err != nil {
			return err
		}
	}
	return nil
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
		if committed || !sleep(ctx, confirmInterval) {
			return ctx.Err()
		}
	}
}
