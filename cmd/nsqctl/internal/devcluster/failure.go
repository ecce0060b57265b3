package devcluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/ctxtime"
)

// To measure the effect of a failure, nsqctl dev acts as a client. It sends one write at a
// time through a surviving member, and rate-limited lookups to every survivor. The write
// deletes a topic that never exists, so it is committed normally but has no visible effect.

const (
	pollInterval    = 5 * time.Millisecond   // between leader checks, and between write attempts
	lookupInterval  = 2 * time.Millisecond   // between lookups on one member
	lookupOverrun   = 250 * time.Millisecond // how long lookups continue after the first write
	failoverTimeout = 30 * time.Second       // limit for an election and a write; long, for busy machines
	noQuorumTimeout = time.Second            // replaces failoverTimeout without a quorum, when only lookups can succeed
)

// An outage holds the measurements of one failure.
type outage struct {
	leader *localcluster.Process // leader after the failure, or nil
	leads  time.Duration         // time from the failure until that leader was seen
	write  time.Duration         // time from the failure until a new write was committed; 0 if none was
	asked  int                   // lookups
	failed int
	why    string // error of the first failed lookup
}

// injectFault calls fault to make the member p fail, and prints the effect on clients of the other
// members. done is the verb for that report. leader is the current leader, or nil to look it
// up. fail returns false if fault returns an error.
func (s *session) injectFault(ctx context.Context, p, leader *localcluster.Process, done string, fault func() error) bool {
	if leader == nil {
		leader, _ = s.cluster.Leader(ctx)
	}
	role := "follower"
	if p == leader {
		role = "leader"
	}
	survivors := s.survivors(p)
	g, err := s.measure(ctx, survivors, p, fault)
	if err != nil {
		s.report("%v", err)
		return false
	}
	s.report("%s %s (%s) -> %s", done, p.Name, role, s.describe(g, leader, survivors))
	return true
}

// describe formats g. before is the leader before the failure.
func (s *session) describe(g outage, before *localcluster.Process, survivors []*localcluster.Process) string {
	var parts []string
	doomed := g.write == 0 && len(survivors) < s.quorum()
	switch {
	case doomed: // a survivor may briefly still report itself as the leader
		parts = append(parts, fmt.Sprintf("no leader: %d of %d members is not a quorum; discovery continues",
			len(survivors), len(s.cluster.Lookupds())))
	case g.leader == nil:
		parts = append(parts, fmt.Sprintf("no leader within %v", s.limit(failoverTimeout)))
	case g.leader == before:
		parts = append(parts, before.Name+" is still the leader")
	default:
		parts = append(parts, fmt.Sprintf("%s is the leader (%s)", g.leader.Name, milliseconds(g.leads)))
	}

	switch {
	case g.write > 0:
		parts = append(parts, "next committed write after "+milliseconds(g.write))
	case !doomed:
		parts = append(parts, fmt.Sprintf("no write was committed within %v", s.limit(failoverTimeout)))
	}

	if len(survivors) > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s lookups on %s failed", g.failed, humanize.Comma(int64(g.asked)), names(survivors)))
	}
	if g.failed > 0 {
		parts = append(parts, "first error: "+g.why)
	}
	return strings.Join(parts, "; ")
}

// measure calls fault, which makes p fail, and measures the effect through survivors. It fails
// only if fault does.
func (s *session) measure(
	ctx context.Context, survivors []*localcluster.Process, p *localcluster.Process, fault func() error,
) (outage, error) {
	if len(survivors) == 0 {
		return outage{}, fault()
	}
	within := s.limit(failoverTimeout)
	if len(survivors) < s.quorum() {
		within = noQuorumTimeout
	}
	var g outage
	question, want := s.lookupTarget(ctx, survivors[0])
	stop := s.startLookups(ctx, survivors, question, want)
	defer func() { g.asked, g.failed, g.why = stop() }()

	begun := time.Now()
	if err := fault(); err != nil {
		return g, err
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { g.leader, g.leads = s.newLeader(ctx, begun, survivors) })
	wg.Go(func() { g.write = s.firstWrite(ctx, begun, survivors[len(survivors)-1]) })
	wg.Wait()
	if ctx.Err() == nil {
		ctxtime.Sleep(ctx, lookupOverrun)
	}
	g.asked, g.failed, g.why = stop()
	return g, nil
}

// newLeader waits until one of survivors is the leader, and returns it with the time since
// begun. It returns nil if ctx expires first.
func (s *session) newLeader(
	ctx context.Context, begun time.Time, survivors []*localcluster.Process,
) (*localcluster.Process, time.Duration) {
	for ctx.Err() == nil {
		for _, p := range survivors {
			if status, err := s.cluster.Status(ctx, p); err == nil && status.Leads {
				return p, time.Since(begun)
			}
		}
		ctxtime.Sleep(ctx, pollInterval)
	}
	return nil, 0
}

// firstWrite retries a write through p until it is committed, and returns the time since
// begun. It returns 0 if ctx expires first.
func (s *session) firstWrite(ctx context.Context, begun time.Time, p *localcluster.Process) time.Duration {
	for ctx.Err() == nil {
		if s.cluster.Write(ctx, p) == nil {
			return time.Since(begun)
		}
		ctxtime.Sleep(ctx, pollInterval)
	}
	return 0
}

// maxTopics limits how many topics lookupTarget searches for one that has a producer.
const maxTopics = 10

// lookupTarget returns the lookup path to measure with, and the producers that every response must
// list. It prefers a topic that has producers, and falls back to /nodes.
func (s *session) lookupTarget(ctx context.Context, p *localcluster.Process) (target string, want map[string]bool) {
	topics, _ := s.cluster.Topics(ctx, p)
	for _, topic := range topics[:min(len(topics), maxTopics)] {
		target = "/lookup?topic=" + topic
		if want, err := s.cluster.Producers(ctx, p, target); err == nil && len(want) > 0 {
			return target, want
		}
	}
	want, _ = s.cluster.Producers(ctx, p, "/nodes")
	return "/nodes", want
}

// startLookups queries target on each member repeatedly until stop is called. stop returns the
// number of lookups, the number that failed or lacked a producer in want, and the first error.
func (s *session) startLookups(
	ctx context.Context, members []*localcluster.Process, target string, want map[string]bool,
) (stop func() (asked, failed int, why string)) {
	ctx, cancel := context.WithCancel(ctx)
	var mu sync.Mutex
	var asked, failed int
	var why string
	ask := func(p *localcluster.Process) {
		got, err := s.cluster.Producers(ctx, p, target)
		if ctx.Err() != nil {
			return // cancelled by stop, so not a failure
		}
		for addr := range want {
			if err == nil && !got[addr] {
				err = fmt.Errorf("%s does not list %s", p.Name, addr)
			}
		}

		mu.Lock()
		defer mu.Unlock()
		asked++
		if err != nil {
			failed++
			if failed == 1 {
				why = err.Error()
			}
		}
	}

	var wg sync.WaitGroup
	for _, p := range members {
		wg.Go(func() {
			tick := time.NewTicker(lookupInterval)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
					ask(p)
				case <-ctx.Done():
					return
				}
			}
		})
	}

	return func() (int, int, string) {
		cancel()
		wg.Wait()
		return asked, failed, why
	}
}
