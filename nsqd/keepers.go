package nsqd

import (
	"cmp"
	"context"
	"hash/fnv"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/lookup"
)

const (
	// mostAsked is the number of candidates that are asked for their load. Each primary picks its
	// own sample, whose least loaded nsqd is nearly as good as the least loaded of all.
	mostAsked  = 8
	askTimeout = time.Second
	// settling bounds the random delay before a selection, which lets each primary see the choices
	// of earlier ones.
	settling = 500 * time.Millisecond

	// ownerLoad is the load, in messages, that is added for each primary served, to account for its
	// future traffic.
	ownerLoad = 100_000
	// worthMoving is how much lower another candidate's load must be for it to replace the previous
	// replica.
	worthMoving = 3 * ownerLoad
)

// A candidate is an nsqd that could be this nsqd's replica.
type candidate struct {
	copies.Address
	before bool // it is the previous replica
	near   int  // 0: in another zone; 1: on another host; 2: on this one
	rank   uint64
	load   int
}

// keepers returns the healthy nsqraft nsqds that could be the replica, the best first. It prefers
// another zone, then another host, and among the best placed candidates the least loaded.
func (s *Server) keepers(ctx context.Context) ([]copies.Address, error) {
	var nodes cluster.Nodes
	if err := s.registry(http.MethodGet, "/nodes", nil, &nodes); err != nil {
		return nil, err
	}
	all := s.candidates(nodes.Producers)
	onlyHere := len(all) > 0 && all[0].near == 2
	if onlyHere && !s.onlyHere {
		s.log.Warn("all candidate replicas are on this host, so replicated messages will not survive the loss of the host")
	}
	s.onlyHere = onlyHere
	best := all[:min(len(all), mostAsked)]
	for len(best) > 0 && best[len(best)-1].near != best[0].near {
		best = best[:len(best)-1]
	}
	if len(best) > 1 {
		s.weigh(ctx, best)
	}
	addrs := make([]copies.Address, len(all))
	for i, c := range all {
		addrs[i] = c.Address
	}
	return addrs, nil
}

// candidates returns the eligible nsqds, the most distant first. At equal distance, the previous
// replica comes first, followed by the others in a pseudo-random order that is specific to this
// nsqd.
func (s *Server) candidates(nodes []cluster.ListedNSQD) []candidate {
	self, own := s.identity(), s.httpAddress()
	var all []candidate
	for _, p := range nodes {
		c := candidate{Address: addressOf(p)}
		if c.HTTP == own || p.State != "" || !lookup.Ours(p.Version) {
			continue
		}
		if p.Hostname == self.Hostname {
			c.near = 2
		} else if p.TopologyZone == self.TopologyZone {
			c.near = 1
		}
		if c.before = c.HTTP == s.keptBy; !c.before {
			h := fnv.New64a()
			io.WriteString(h, s.ownerID+" "+c.HTTP)
			c.rank = 1 + h.Sum64()>>1
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.near, b.near), cmp.Compare(a.rank, b.rank)) })
	return all
}

func addressOf(p cluster.ListedNSQD) copies.Address {
	return copies.Address{
		TCP: net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort)), HTTP: net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.HTTPPort)),
	}
}

// weigh queries the candidates' loads and sorts them, the least loaded first.
func (s *Server) weigh(ctx context.Context, all []candidate) {
	if !all[0].before {
		select {
		case <-time.After(rand.N(settling)):
		case <-ctx.Done():
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for i := range all {
		asked.Go(func() {
			c := &all[i]
			var err error
			if c.load, err = s.sender.Load(ctx, c.TCP); err != nil {
				s.log.Debug("failed to query the load of a candidate replica", "nsqd", c.HTTP, "err", err)
				c.load = math.MaxInt
			} else if c.before {
				c.load -= worthMoving
			}
		})
	}
	asked.Wait()
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.load, b.load) })
}

// load handles LOAD, with which a primary that is selecting a replica asks for this nsqd's load.
// The load includes its own messages and those it stores for other nsqds.
func (a replicationAPI) load(c *client) ([]byte, error) {
	if err := c.authorize("LOAD", "", ""); err != nil {
		return nil, err
	}
	load := a.srv.topics.unfinishedCount()
	for _, k := range a.srv.keeper.List() {
		load += ownerLoad + k.Messages
	}
	return strconv.AppendInt(nil, int64(load), 10), nil
}
