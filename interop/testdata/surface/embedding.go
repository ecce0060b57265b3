// This program uses each Go name that docs/getting-started/embedding.md and its examples show. It stops
// compiling if one of them is removed or changes its type.
package main

import (
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd"
	"nsqraft/nsqd"
)

func main() {}

type options interface {
	Validate() error
	Check() ([]string, error)
}

type server interface {
	Open() error
	Failed() <-chan error
	Close() error
	TCPAddr() net.Addr
	HTTPAddr() net.Addr
}

var (
	_ func() *lookupd.Options                              = lookupd.DefaultOptions
	_ func(*lookupd.Options, hclog.Logger) *lookupd.Server = lookupd.New
	_ options                                              = (*lookupd.Options)(nil)
	_ server                                               = (*lookupd.Server)(nil)

	_ func() *nsqd.Options                           = nsqd.DefaultOptions
	_ func(*nsqd.Options, hclog.Logger) *nsqd.Server = nsqd.New
	_ options                                        = (*nsqd.Options)(nil)
)

var _ interface {
	server
	HTTPSAddr() net.Addr
	Topic(string) (*nsqd.Topic, error)
	FindTopic(string) *nsqd.Topic
	DeleteTopic(string) error
	Stats(nsqd.StatsFilter) nsqd.Stats
	Health() error
} = (*nsqd.Server)(nil)

var _ interface {
	Channel(string) (*nsqd.Channel, error)
	FindChannel(string) *nsqd.Channel
	DeleteChannel(string) error
	Publish([][]byte, time.Duration) error
	SetPaused(bool) error
} = (*nsqd.Topic)(nil)

var _ interface{ SetPaused(bool) error } = (*nsqd.Channel)(nil)

// Unlike constants, these variables can only be assigned to fields of exactly their type.
var (
	text string
	flag bool
)

var _ = nsqd.StatsFilter{Topic: text, Channel: text, Clients: flag}

var _ = lookupd.Options{
	AllowConfigFromCIDR:     text,
	AuthFile:                text,
	BroadcastAddress:        text,
	ClientTLSCA:             text,
	ClientTLSCert:           text,
	ClientTLSKey:            text,
	CommittedReadsOnly:      flag,
	DataPath:                text,
	ElectionTimeout:         time.Duration(0),
	HTTPAddress:             text,
	HeartbeatTimeout:        time.Duration(0),
	InactiveProducerTimeout: time.Duration(0),
	InitialCluster:          []string{},
	Join:                    text,
	LeaderLeaseTimeout:      time.Duration(0),
	LogFormat:               text,
	LogLevel:                0,
	LogPrefix:               text,
	MaxConnections:          int(0),
	NodeID:                  text,
	OperatorHTTPAddress:     text,
	RaftAddress:             text,
	RaftAdvertise:           text,
	RaftAllowPlaintext:      flag,
	RaftLogStore:            text,
	RaftTiming:              text,
	ServeStaleAfter:         time.Duration(0),
	SessionGrace:            time.Duration(0),
	TCPAddress:              text,
	TLSCA:                   text,
	TLSCert:                 text,
	TLSKey:                  text,
	TLSRequired:             flag,
	TombstoneLifetime:       time.Duration(0),
	Verbose:                 flag,
}

var _ = nsqd.Options{
	AllowConfigFromCIDR:     text,
	AuthFile:                text,
	AuthHTTPAddresses:       []string{},
	AuthHTTPMethod:          text,
	BroadcastAddress:        text,
	BroadcastHTTPPort:       int(0),
	BroadcastTCPPort:        int(0),
	ClientTimeout:           time.Duration(0),
	Copies:                  int(0),
	CopiesAuthSecret:        text,
	CopiesDiskPercent:       int(0),
	CopiesPreferOwnRegion:   flag,
	CopiesRequired:          int(0),
	DataPath:                text,
	DeflateEnabled:          flag,
	DiskReserve:             int64(0),
	DrainTimeout:            time.Duration(0),
	E2EPercentiles:          []float64{},
	E2EWindow:               time.Duration(0),
	EnableExperiments:       []string{},
	FailureDomain:           text,
	FollowChannels:          text,
	HTTPAddress:             text,
	HTTPConnectTimeout:      time.Duration(0),
	HTTPRequestTimeout:      time.Duration(0),
	HTTPSAddress:            text,
	LogFormat:               text,
	LogLevel:                0,
	LogPrefix:               text,
	LookupdFollow:           flag,
	LookupdTCPAddresses:     []string{},
	LookupdTLS:              flag,
	LookupdToken:            text,
	LookupdTrust:            flag,
	MaxBodySize:             int64(0),
	MaxBytesPerFile:         int64(0),
	MaxChannelConsumers:     int(0),
	MaxConnections:          int(0),
	MaxDeferTimeout:         time.Duration(0),
	MaxDeflateLevel:         int(0),
	MaxHeartbeatInterval:    time.Duration(0),
	MaxMsgSize:              int64(0),
	MaxMsgTimeout:           time.Duration(0),
	MaxOutputBufferSize:     int64(0),
	MaxOutputBufferTimeout:  time.Duration(0),
	MaxRdyCount:             int64(0),
	MaxReqTimeout:           time.Duration(0),
	MemQueueBytes:           0,
	MemQueueSize:            int64(0),
	MinOutputBufferTimeout:  time.Duration(0),
	MsgTimeout:              time.Duration(0),
	NodeID:                  int64(0),
	NonfatalPublishErrors:   flag,
	OutputBufferTimeout:     time.Duration(0),
	QueueScanSelectionCount: int(0),
	QueueScanWorkerPoolMax:  int(0),
	SigtermMode:             text,
	SnappyEnabled:           flag,
	StatsdAddress:           text,
	StatsdExcludeEphemeral:  flag,
	StatsdInterval:          time.Duration(0),
	StatsdMemStats:          flag,
	StatsdPrefix:            text,
	StatsdUDPPacketSize:     int(0),
	SyncEvery:               int64(0),
	SyncTimeout:             time.Duration(0),
	TCPAddress:              text,
	TLSCert:                 text,
	TLSClientAuthPolicy:     text,
	TLSKey:                  text,
	TLSMinVersion:           0,
	TLSRequired:             0,
	TLSRootCAFile:           text,
	TakeoverAfter:           time.Duration(0),
	TakeoverAfterStop:       time.Duration(0),
	TopologyRegion:          text,
	TopologyZone:            text,
	Verbose:                 flag,
	WorkerID:                flag,
}
