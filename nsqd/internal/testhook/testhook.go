// Package testhook gives the tests of nsqd's internal packages a whole server. They cannot import package
// nsqd, because it imports them. Instead, package nsqd sets New, and an external test file links it in.
//
// This package must not import queue or a package that does.
package testhook

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/replication"
)

// New is nsqd.New with access to the server's components.
var New func(datadir.FS, *options.Options, hclog.Logger) *Server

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
	Queues      any // the *queue.Broker
	TCP         TCP // the *tcp.Server
	Lookupd     *lookup.Client
	Policies    lookup.PolicyStore
	Replication Replication
	Registry    replication.Registry

	RunOn func(Host) // moves the server to a simulated network; it must precede Open

	OpenDataPath func() error // the part of Open that precedes the listeners
	Stop         func()       // cancels the background work, as Close does first

	// These require OpenDataPath.
	Auth   func() *auth.Client
	Node   func() *replication.Node
	Self   func() replicaset.Node // this nsqd as the registry lists it
	Routes func() (*httpapi.Router, error)
}

// A Host is a machine on a simulated network. Its addresses have the form "host:port".
type Host struct {
	Name   string
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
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
