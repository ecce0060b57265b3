// Package parts describes a whole nsqd with access to its components, for the tests of nsqd's internal packages.
// nsqd.NewParts is its constructor.
//
// The tests of queue and tcp import this package, so it describes those components with interfaces.
package parts

import (
	"net"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
)

// API lists the methods of nsqd.Server that need no type of package queue.
type API interface {
	Open() error
	Close() error
	Reload() error
	Health() error
	StartTime() time.Time
	TCPAddr() net.Addr
	HTTPAddr() net.Addr
	HTTPSAddr() net.Addr
	DeleteTopic(name string) error
	Stats(stats.Filter) stats.Stats
	Drain()
	HandOver()
	Draining() bool
	Drained() <-chan struct{}
}

// A Server is an nsqd and its components.
type Server struct {
	API // the *nsqd.Server

	Options     *options.Options
	Queues      Queues // the *queue.Broker
	TCP         TCP    // the *tcp.Server
	Lookupd     *lookup.Client
	Policies    lookup.PolicyStore
	Replication Replication
	Registry    replication.Registry

	OpenDataPath func() error // the part of Open that precedes the listeners
	Stop         func()       // cancels the background work, as Close does first

	// These require OpenDataPath.
	Auth   func() *auth.Client
	Node   func() *replication.Node
	Self   func() replicaset.Node // this nsqd as the registry lists it
	Routes func() *httpapi.Router
}

// Queues is the server's topics and channels.
type Queues interface {
	ReplicationQueues() replication.Queues
}

// TCP is the server of protocol V2.
type TCP interface {
	Accept(net.Listener)
	Full() bool
	SetMinTimeout(time.Duration)
}

// Replication is the server's message replication.
type Replication interface {
	Run()
	ID() string
	Status() *cluster.OwnCopies
	Stored() []cluster.Kept
}
