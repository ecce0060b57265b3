// Package forward distributes messages among destinations for nsq_to_nsq and nsq_to_http. It
// selects the next destination and logs request latencies.
//
// In epsilon-greedy mode, go-hostpool runs one goroutine until Pool.Close.
package forward

import (
	"flag"
	"log"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/bitly/go-hostpool"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/typed"
)

// The modes of choosing a destination.
const (
	roundRobin    = "round-robin"    // each in turn
	hostPool      = "hostpool"       // like roundRobin, but skips recently failed destinations
	epsilonGreedy = "epsilon-greedy" // prefers faster destinations
)

// Options configure a Pool.
type Options struct {
	Mode        string // --mode
	StatusEvery int    // --status-every: requests between two status lines; 0: none
}

// Register adds the flags to fs.
func (o *Options) Register(fs *flag.FlagSet) {
	fs.StringVar(&o.Mode, "mode", hostPool, "how to choose a destination: round-robin, hostpool (round-robin that skips failed destinations) or epsilon-greedy (prefers faster destinations)")
	fs.IntVar(&o.StatusEvery, "status-every", 250, "number of requests between latency log lines, per destination and in total; 0 disables them")
}

// Fit corrects out-of-range options and reports whether the mode is a known one. With an
// unknown mode, Pool.Next uses round-robin.
func (o *Options) Fit(w *typed.Warnings) (knownMode bool) {
	typed.Fit(w, "status-every", &o.StatusEvery, 0, math.MaxInt, 0)
	return slices.Contains([]string{roundRobin, hostPool, epsilonGreedy}, o.Mode)
}

// A Pool chooses among destinations. It is safe for concurrent use.
type Pool struct {
	addresses []string // as given
	distinct  []string
	turn      atomic.Uint64
	hosts     hostpool.HostPool // its hosts are indexes of addresses; nil: round-robin

	all  *timing
	each map[string]*timing // by address; empty if there is only one
}

// Open returns a Pool of the given addresses, which must not be empty. Addresses are opaque
// strings. Status lines go to log. As in upstream NSQ, Next chooses a repeated address more often.
func (o *Options) Open(addresses []string, log *log.Logger) *Pool {
	var distinct []string
	for _, a := range addresses {
		if !slices.Contains(distinct, a) {
			distinct = append(distinct, a)
		}
	}
	p := &Pool{addresses: addresses, distinct: distinct, all: newTiming("[aggregate]:", o.StatusEvery, log), each: make(map[string]*timing)}
	if len(distinct) > 1 {
		for _, a := range distinct {
			p.each[a] = newTiming("["+mask.Text(a)+"]:", o.StatusEvery, log)
		}
	}

	// go-hostpool would mark only one entry of a repeated name as failed.
	hosts := make([]string, len(addresses))
	for i := range hosts {
		hosts[i] = strconv.Itoa(i)
	}
	switch o.Mode {
	case hostPool:
		p.hosts = hostpool.New(hosts)
	case epsilonGreedy:
		p.hosts = hostpool.NewEpsilonGreedy(hosts, 0, &hostpool.LinearEpsilonValueCalculator{})
	}
	return p
}

// Close releases the pool. Call it after all attempts are done.
func (p *Pool) Close() {
	if p.hosts != nil {
		p.hosts.Close()
	}
}

// An Attempt is the delivery of one message to one destination.
type Attempt struct {
	Address string

	pool  *Pool
	host  hostpool.HostPoolResponse // nil: round-robin
	begun time.Time
}

// Next chooses the destination of the next message.
func (p *Pool) Next() *Attempt {
	a := &Attempt{pool: p, begun: time.Now()}
	if p.hosts == nil {
		a.Address = p.addresses[p.turn.Add(1)%uint64(len(p.addresses))]
		return a
	}
	a.host = p.hosts.Get()
	i, _ := strconv.Atoi(a.host.Host()) // formatted by Open
	a.Address = p.addresses[i]
	return a
}

// Each calls send once for every destination in order, and stops at the first error. It skips the first accepted
// destinations, and returns how many have now accepted the message, so that the caller can resume.
func (p *Pool) Each(accepted int, send func(address string) error) (int, error) {
	for _, address := range p.distinct[accepted:] {
		a := &Attempt{Address: address, pool: p, begun: time.Now()}
		err := send(address)
		a.Done(err)
		if err != nil {
			return accepted, err
		}
		accepted++
	}
	return accepted, nil
}

// Done records the result and the duration of the attempt. A nil err means that the
// destination accepted the message.
func (a *Attempt) Done(err error) {
	if a.host != nil {
		a.host.Mark(err)
	}
	took := time.Since(a.begun)
	if t := a.pool.each[a.Address]; t != nil {
		t.add(took, err)
	}
	a.pool.all.add(took, err)
}
