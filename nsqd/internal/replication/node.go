package replication

import (
	"context"
	"sync"
	"time"
)

const (
	// registryTimeout bounds one step's requests to the registry.
	registryTimeout = 5 * time.Second
	// exitTimeout bounds each wait of an exiting nsqd: for the registry, and for a hand-over.
	exitTimeout  = 3 * time.Second
	exitInterval = 5 * time.Millisecond
)

// A Node runs the state machines of one nsqd.
type Node struct {
	Primary *Primary // nil if this nsqd has not run with --copies=2
	Replica *Replica

	network *tcpNetwork
	stop    context.CancelFunc
	steps   sync.WaitGroup
}

// Open loads the replication state. It sets o.Network to a TCP network that dials through peers.
func Open(o *Options, peers Peers) (n *Node, err error) {
	ctx, stop := context.WithCancel(context.Background())
	n = &Node{stop: stop, network: &tcpNetwork{ctx: ctx, peers: peers}}
	o.Network = n.network
	if o.Copies > 1 || wasPrimary(o.Disk) {
		n.Primary, err = OpenPrimary(o)
	}
	if err == nil {
		n.Replica, err = OpenReplica(o, n.Primary)
	}
	if err != nil {
		stop()
		return nil, err
	}
	return n, nil
}

// Run starts the steps. The nsqd must be registering with the nsqlookupds.
func (n *Node) Run() {
	n.run(n.Replica.wakeDisk, func(context.Context) time.Duration { return n.Replica.StepDisk() })
	n.run(n.Replica.wakeFailover, n.Replica.StepFailover)
	if p := n.Primary; p != nil {
		n.run(p.wakeConfig, p.StepConfig)
		n.run(p.wakeLinks, p.StepLinks)
		n.run(nil, func(context.Context) time.Duration { return p.StepLedger() })
		n.run(nil, func(context.Context) time.Duration { return p.StepHealth() })
	}
	if n.Primary != nil || n.Replica.o.Reused { // no record can name a new data directory
		n.run(nil, n.Replica.StepMissing)
	}
}

// run calls step whenever it is due or wake is signalled.
func (n *Node) run(wake <-chan struct{}, step func(context.Context) time.Duration) {
	running := n.network.ctx
	n.steps.Go(func() {
		for running.Err() == nil {
			ctx, cancel := context.WithTimeout(running, registryTimeout)
			delay := step(ctx)
			cancel()
			select {
			case <-time.After(delay):
			case <-wake:
			case <-running.Done():
			}
		}
	})
}

// await polls done for up to exitTimeout, and returns its last result.
func await(done func() bool) bool {
	for end := time.Now().Add(exitTimeout); !done(); time.Sleep(exitInterval) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// AnnounceExit has the registry record a graceful exit, if it can do so quickly.
func (n *Node) AnnounceExit() {
	if n.Primary != nil {
		await(n.Primary.Stop)
	}
}

// Leave sends the replica the last finishes, and tells it that this nsqd will return.
func (n *Node) Leave() {
	if n.Primary != nil {
		// The replica has a message in transfer in both queues, and a failover would deliver it twice.
		n.Primary.o.Queues.AwaitTransfers()
		n.Primary.Leave().Wait()
	}
}

// HandOver makes a last attempt to have the replica deliver this nsqd's messages, and returns the result
// of Primary.HandOver.
func (n *Node) HandOver() bool {
	p := n.Primary
	if p == nil {
		return false
	}
	accepted := false
	await(func() bool {
		accepted = p.HandOver()
		p.mu.Lock()
		defer p.mu.Unlock()
		return accepted || (p.streaming() == nil && !p.left)
	})
	return accepted
}

// Stop ends the steps and the links. The queues can be closed afterwards.
func (n *Node) Stop() {
	n.stop()
	if n.Primary != nil {
		n.Primary.Stop() // an import may wait for a switchover, which no step ends any more
	}
	n.steps.Wait()
	n.network.links.Wait()
}

// Close saves the ledger and closes the copies. It is called after Stop, once the queues and all
// sessions are closed.
func (n *Node) Close() error {
	if n.Primary != nil {
		n.Primary.Close()
	}
	return n.Replica.Close()
}
