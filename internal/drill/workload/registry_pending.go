package workload

import (
	"context"
	"fmt"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// pendingSettles is how long DeletePending leaves a member to commit its overlay. It exceeds
	// the deadline of overlay/committed.
	pendingSettles = 2500 * time.Millisecond
	// pendingLookups is how often DeletePending then looks up each topic on each member.
	pendingLookups = 5
	pendingChannel = "c"
)

// A pendingRace is the state of one call of DeletePending.
type pendingRace struct {
	w                      *Workload
	client                 int
	partitioned, connected *daemon
	topics                 []string
	sessions               []*session
}

// DeletePending registers names on the member partitioned, which must answer with PENDING, and
// deletes them through the member connected. It then calls heal, which must end the partition, and
// records the lookups that show which names have survived.
func (w *Workload) DeletePending(ctx context.Context, partitioned, connected string, heal func() error) (err error) {
	r := &pendingRace{w: w, client: w.rec.Client()}
	defer r.close()

	r.partitioned, err = w.member(partitioned)
	if err != nil {
		return err
	}
	r.connected, err = w.member(connected)
	if err != nil {
		return err
	}

	for _, channel := range []string{"", pendingChannel} {
		for _, disconnect := range []bool{false, true} {
			err = r.registerThenDelete(ctx, channel, disconnect)
			if err != nil {
				return err
			}
		}
	}

	err = r.deleteThenRegister(ctx, heal)
	if err != nil {
		return err
	}

	r.lookUp(ctx)
	return ctx.Err()
}

// registerThenDelete deletes a pending channel, or its topic if channel is "". The name must not
// return. The member commits the names of open and of closed connections in different ways.
func (r *pendingRace) registerThenDelete(ctx context.Context, channel string, disconnect bool) error {
	topic := r.newTopic()
	s, err := r.registerPending(ctx, topic)
	if err != nil {
		return err
	}
	if disconnect {
		s.close()
	}
	return r.delete(ctx, topic, channel)
}

// deleteThenRegister registers a topic after a deletion that the member has not seen, and heals the
// partition. The member cannot know the order, so it must commit the registration or make the nsqd
// reconnect.
func (r *pendingRace) deleteThenRegister(ctx context.Context, heal func() error) error {
	topic := r.newTopic()
	err := r.delete(ctx, topic, "")
	if err != nil {
		return err
	}
	s, err := r.registerPending(ctx, topic)
	if err != nil {
		return err
	}
	err = heal()
	if err != nil {
		return err
	}
	ctxtime.Sleep(ctx, pendingSettles)
	if s.register(r.newTopic(), "") { // an OK also acknowledges the PENDING registration
		return nil
	}
	_, err = r.register(ctx, topic)
	return err
}

func (r *pendingRace) newTopic() string {
	topic := r.w.NewTopic()
	r.topics = append(r.topics, topic)
	return topic
}

// register connects the nsqd of topic, which has the topic's name, and registers a channel.
func (r *pendingRace) register(ctx context.Context, topic string) (*session, error) {
	s := r.w.connect(ctx, r.client, r.partitioned, topic, ourTimeout)
	if s == nil || !s.register(topic, pendingChannel) {
		return nil, fmt.Errorf("register %s at %s: the connection failed", topic, r.partitioned.Name)
	}
	r.sessions = append(r.sessions, s)
	return s, nil
}

func (r *pendingRace) registerPending(ctx context.Context, topic string) (*session, error) {
	s, err := r.register(ctx, topic)
	if err == nil && s.pending == 0 {
		return nil, fmt.Errorf("register %s at the partitioned member %s: got OK instead of PENDING", topic, r.partitioned.Name)
	}
	return s, err
}

// delete deletes a channel, or the topic if channel is "".
func (r *pendingRace) delete(ctx context.Context, topic, channel string) error {
	kind, path := history.DeleteChannel, "/channel/delete"
	if channel == "" {
		kind, path = history.DeleteTopic, "/topic/delete"
	}
	op := r.w.post(ctx, r.connected, path, history.Op{Kind: kind, Client: r.client, Topic: topic, Channel: channel}, "")
	if op.Outcome != history.Done {
		return fmt.Errorf("%s %s at %s: %s", kind, topic, op.Node, op.Error)
	}
	return nil
}

func (r *pendingRace) lookUp(ctx context.Context) {
	for range pendingLookups {
		ctxtime.Sleep(ctx, confirmInterval)
		for _, topic := range r.topics {
			for _, n := range r.w.nodes {
				r.w.lookup(ctx, r.client, n, topic, true)
				r.w.lookup(ctx, r.client, n, topic, false)
			}
		}
	}
}

func (r *pendingRace) close() {
	for _, s := range r.sessions {
		s.close()
	}
}
