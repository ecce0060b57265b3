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
	// mostAsked is how many nsqds are asked what they have. The least laden of some that each owner
	// picks for itself is hardly more laden than that of all.
	mostAsked  = 8
	askTimeout = time.Second
	// settling is how long owners spread their choice over, so that each sees those before it.
	settling = 500 * time.Millisecond

	// ownerLoad is what an owner weighs beside a message that is there: it will send more.
	ownerLoad = 100_000
	// worthMoving is how much less laden than the keeper before another has to be.
	worthMoving = 3 * ownerLoad
)

// A candidate may keep copies of this nsqd's messages.
type candidate struct {
	copies.Address
	before bool // it has kept them last
	near   int  // 0: in another zone; 1: on another host; 2: on this one
	rank   uint64
	load   int
}

// keepers returns other nsqds of this project that take messages, the best first: those on other
// hosts, and there in other zones, and of the best ones the least laden.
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

// candidates returns the nsqds by how near they are. Of those that are equally near the keeper
// before comes first; the others are in an order of this nsqd's own.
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

// weigh asks the candidates what they have, and puts the least laden first.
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

// load is LOAD: an owner that looks for a keeper asks what is here, its own messages and those of
// others.
func (c *client) load() ([]byte, error) {
	if err := c.authorize("LOAD", "", ""); err != nil {
		return nil, err
	}
	load := c.srv.left()
	for _, k := range c.srv.keeper.List() {
		load += ownerLoad + k.Messages
	}
	return strconv.AppendInt(nil, int64(load), 10), nil
}
