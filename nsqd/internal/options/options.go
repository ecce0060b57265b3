// Package options declares and validates the options of nsqd. Package nsqd exports them.
package options

import (
	"crypto/md5"
	"hash/crc32"
	"io"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/logline"
)

// Options configure an nsqd. The tag of each field names its flag. The key in the configuration
// file is the flag name with '-' replaced by '_', unless the tag gives another. Names, units and
// defaults match upstream nsqd v1.3.0, or upstream's documentation for options added later, except
// that SyncEvery defaults to 1. Default returns the defaults, and Validate checks the values.
type Options struct {
	// Identity, addresses and peers.
	NodeID              int64         `flag:"node-id" cfg:"id" usage:"unique node ID used in message IDs, in [0,1024) (default: from a hash of the OS hostname)"`
	WorkerID            bool          `flag:"worker-id" usage:"accepted for compatibility; has no effect, use --node-id"`
	TCPAddress          string        `flag:"tcp-address" usage:"<addr>:<port>, or the path of a unix socket, to listen on for TCP clients"`
	HTTPAddress         string        `flag:"http-address" usage:"<addr>:<port>, or the path of a unix socket, to listen on for HTTP clients; empty disables HTTP"`
	HTTPSAddress        string        `flag:"https-address" usage:"<addr>:<port> to listen on for HTTPS clients; used only with --tls-cert and --tls-key"`
	BroadcastAddress    string        `flag:"broadcast-address" usage:"host name or IP address to advertise to nsqlookupd (default: the OS hostname)"`
	BroadcastTCPPort    int           `flag:"broadcast-tcp-port" usage:"TCP port to advertise to nsqlookupd; 0 uses the listening port"`
	BroadcastHTTPPort   int           `flag:"broadcast-http-port" usage:"HTTP port to advertise to nsqlookupd; 0 uses the listening port"`
	LookupdTCPAddresses []string      `flag:"lookupd-tcp-address" cfg:"nsqlookupd_tcp_addresses" usage:"<addr>:<port> of an nsqlookupd to register with"`
	TopologyZone        string        `flag:"topology-zone" usage:"zone of this nsqd, used for topology-aware consumption and replica placement"`
	TopologyRegion      string        `flag:"topology-region" usage:"region of this nsqd, used for topology-aware consumption and replica placement"`
	EnableExperiments   []string      `flag:"enable-experiment" cfg:"enable_experiment" usage:"experimental feature to enable: topology-aware-consumption"`
	AuthHTTPAddresses   []string      `flag:"auth-http-address" cfg:"auth_http_addresses" usage:"<addr>:<port> or URL of an auth server"`
	AuthHTTPMethod      string        `flag:"auth-http-request-method" usage:"HTTP method for requests to the auth server: get or post"`
	AuthFile            string        `flag:"auth-file" usage:"file that assigns roles to tokens and client certificates, in the format of nsqlookupd; it applies to the HTTP API and to message replication; TCP clients need a certificate if it omits anonymous or sets enforce_topic_permissions; reloaded when it changes (default: no access control)"`
	LookupdFollow       bool          `flag:"lookupd-follow" usage:"register with every member of the cluster that the configured nsqlookupds belong to, and follow membership changes"`
	LookupdTLS          bool          `flag:"lookupd-tls" usage:"connect to nsqlookupds over TLS, verifying them with --tls-root-ca-file and presenting --tls-cert if it is set"`
	LookupdToken        string        `flag:"lookupd-token" usage:"token that authenticates this nsqd to nsqlookupds that use --auth-file; prefer setting it in the environment or the configuration file"`
	LookupdTrust        bool          `flag:"lookupd-trust-unauthenticated" usage:"accept queue policies, pauses and replication decisions from nsqlookupds that let anyone change them, although this nsqd uses --auth-http-address or --auth-file"`
	FollowChannels      string        `flag:"follow-channels" usage:"which channels of the registry are created on a topic that this nsqd already has: all, declared (only those that an operator created), or none (as in upstream NSQ); a new topic always starts with all of them"`
	HTTPConnectTimeout  time.Duration `flag:"http-client-connect-timeout" usage:"timeout for opening an HTTP connection to an auth server or nsqlookupd"`
	HTTPRequestTimeout  time.Duration `flag:"http-client-request-timeout" usage:"timeout for an HTTP request to an auth server or nsqlookupd"`
	AllowConfigFromCIDR string        `flag:"allow-config-from-cidr" usage:"comma-separated networks (CIDR), addresses and host names that may reconfigure and drain nsqd, read and change queued messages and, without --auth-file, fail over or delete the copies of other nsqds; the list replaces the default, so keep 127.0.0.0/8 in it; empty denies all clients"`

	// Queues and disk.
	DataPath        string        `flag:"data-path" usage:"directory for disk-backed messages and nsqd.dat (default: the working directory)"`
	MemQueueSize    int64         `flag:"mem-queue-size" usage:"number of messages that an ephemeral topic or channel can hold; unless --sync-every is 1 or --copies is 2, also the number that each durable one keeps only in memory, and 0 queues all of its messages on disk"`
	MemQueueBytes   Size          `flag:"mem-queue-bytes" usage:"unless --sync-every is 1, size of the queued messages that all durable topics and channels together keep in memory, such as 256MiB; the rest is queued on disk; with 0, nsqd queues messages on disk while it uses half of the memory of its cgroup or machine; if systemd's MemoryHigh is lower than that memory, 0 means a quarter of MemoryHigh"`
	MaxBytesPerFile int64         `flag:"max-bytes-per-file" usage:"maximum size of a disk queue file, in bytes, before a new file is started"`
	SyncEvery       int64         `flag:"sync-every" usage:"with 1, a publish is acknowledged only after its messages are synced to disk; any other value is the number of messages per background fsync, as in upstream NSQ, and a crash can then lose acknowledged messages"`
	SyncTimeout     time.Duration `flag:"sync-timeout" usage:"maximum time until finishes are synced to disk, and also messages unless --sync-every is 1"`
	DiskReserve     int64         `flag:"disk-reserve" usage:"disk space to preallocate, in bytes, so that dead letters can move on a full disk; unless --sync-every is 1, also the space beyond the messages in memory with which publishes succeed there and a shutdown can still write them; with 0, nsqd reserves no space, as in upstream NSQ"`

	// Message replication.
	Copies            int           `flag:"copies" usage:"number of nsqds that store each message, including this one: 1, or 2 to replicate messages to another nsqd, which delivers them if this host is lost"`
	CopiesRequired    int           `flag:"copies-required" usage:"number of nsqds that must store a message for its publish to succeed: with 2, publishes fail without a replica; with 1, they succeed, and the loss of this host then loses them (default: the value of --copies)"`
	CopiesDiskPercent int           `flag:"copies-disk-percent" usage:"share of the file system of --data-path, in percent, that this nsqd may use as the replica of other nsqds; with 0, it stores no copies"`
	TakeoverAfter     time.Duration `flag:"takeover-after" usage:"failover delay: how long after this nsqd disconnects unexpectedly or its disk fails its replica starts delivering its messages; 0 disables automatic failover, which then requires nsqctl nsqd failover"`
	TakeoverAfterStop time.Duration `flag:"takeover-after-stop" usage:"failover delay after a graceful stop, as in a reboot; a restart that takes longer causes a failover; 0 disables this failover"`
	FailureDomain     string        `flag:"failure-domain" usage:"failure domain of this nsqd, such as its Kubernetes node or its rack; replicas are placed in a different failure domain (default: the machine, which containers share)"`
	CopiesAuthSecret  string        `flag:"copies-auth-secret" usage:"secret with which this nsqd authenticates for replication to other nsqds that use an auth server; prefer setting it in the environment or the configuration file"`

	CopiesPreferOwnRegion bool `flag:"copies-prefer-own-region" usage:"place this nsqd's replica in its own --topology-region, preferably in another zone, and use another region only if its own has no candidate in another failure domain; by default, another region is preferred"`

	// Messages and commands.
	MsgTimeout      time.Duration `flag:"msg-timeout" usage:"default time that a consumer has to finish a message before it is requeued"`
	MaxMsgTimeout   time.Duration `flag:"max-msg-timeout" usage:"maximum message timeout that a consumer can request or reach with TOUCH"`
	MaxMsgSize      int64         `flag:"max-msg-size" usage:"maximum size of a message body, in bytes"`
	MaxBodySize     int64         `flag:"max-body-size" usage:"maximum size of a command body, such as an MPUB batch, in bytes"`
	MaxReqTimeout   time.Duration `flag:"max-req-timeout" usage:"maximum delay of a requeued message"`
	MaxDeferTimeout time.Duration `flag:"max-defer-timeout" usage:"maximum delay of a deferred publish; 0 uses --max-req-timeout"`
	ClientTimeout   time.Duration `flag:"client-timeout" usage:"time after which a client that has sent no command is disconnected; heartbeats are sent at half this interval, unless the client requests another"`

	// Clients.
	MaxHeartbeatInterval   time.Duration `flag:"max-heartbeat-interval" usage:"maximum heartbeat interval that a client can request"`
	MaxRdyCount            int64         `flag:"max-rdy-count" usage:"maximum RDY count: the number of messages that a client can have in flight"`
	MaxOutputBufferSize    int64         `flag:"max-output-buffer-size" usage:"maximum output buffer size that a client can request, in bytes"`
	MaxOutputBufferTimeout time.Duration `flag:"max-output-buffer-timeout" usage:"maximum output buffer timeout that a client can request"`
	MinOutputBufferTimeout time.Duration `flag:"min-output-buffer-timeout" usage:"minimum output buffer timeout that a client can request"`
	OutputBufferTimeout    time.Duration `flag:"output-buffer-timeout" usage:"default output buffer timeout of a client; a message that is requeued without a delay can wait this long, and other messages wait only under load, for at most 40ms"`
	MaxChannelConsumers    int           `flag:"max-channel-consumers" usage:"maximum number of consumers per channel on this nsqd; 0 means no limit"`
	MaxConnections         int           `flag:"max-connections" usage:"maximum number of concurrent TCP clients; further connections wait to be accepted"`
	NonfatalPublishErrors  bool          `flag:"nonfatal-publish-errors" usage:"keep the connection of every client open after a policy or a topic permission refuses a publish; only safe if all publishers match responses to commands in order, which pynsq does not"`

	// Accepted for compatibility: timeouts use timers, so queues are not scanned.
	QueueScanSelectionCount int `flag:"queue-scan-selection-count" usage:"accepted for compatibility; has no effect, because queues are not scanned"`
	QueueScanWorkerPoolMax  int `flag:"queue-scan-worker-pool-max" usage:"accepted for compatibility; has no effect, because queues are not scanned"`

	// TLS and compression.
	TLSCert             string      `flag:"tls-cert" usage:"TLS certificate file (PEM)"`
	TLSKey              string      `flag:"tls-key" usage:"TLS private key file (PEM)"`
	TLSClientAuthPolicy string      `flag:"tls-client-auth-policy" usage:"client certificate policy: require (accept any certificate) or require-verify (verify it); empty requests no certificate"`
	TLSRootCAFile       string      `flag:"tls-root-ca-file" usage:"CA certificates (PEM) used to verify clients, auth servers, nsqlookupds and other nsqds"`
	TLSRequired         TLSRequired `flag:"tls-required" usage:"require TLS from clients: true, false, or tcp-https, which requires it on the TCP port but still allows plain HTTP"`
	TLSMinVersion       TLSVersion  `flag:"tls-min-version" usage:"minimum TLS version: tls1.0, tls1.1, tls1.2 or tls1.3"`
	DeflateEnabled      bool        `flag:"deflate" usage:"allow clients to negotiate deflate compression"`
	MaxDeflateLevel     int         `flag:"max-deflate-level" usage:"maximum deflate compression level that a client can negotiate, 1 to 9"`
	SnappyEnabled       bool        `flag:"snappy" usage:"allow clients to negotiate snappy compression"`

	// Statistics.
	StatsdAddress          string        `flag:"statsd-address" usage:"<addr>:<port> (UDP) of a statsd daemon; empty disables statsd"`
	StatsdPrefix           string        `flag:"statsd-prefix" usage:"prefix of keys sent to statsd; %s is replaced by the broadcast address and port"`
	StatsdInterval         time.Duration `flag:"statsd-interval" usage:"interval between pushes to statsd"`
	StatsdMemStats         bool          `flag:"statsd-mem-stats" usage:"send memory statistics to statsd"`
	StatsdUDPPacketSize    int           `flag:"statsd-udp-packet-size" usage:"maximum size of a UDP packet sent to statsd, in bytes"`
	StatsdExcludeEphemeral bool          `flag:"statsd-exclude-ephemeral" usage:"exclude ephemeral topics and channels from statsd metrics"`
	E2EPercentiles         Percentiles   `flag:"e2e-processing-latency-percentile" cfg:"e2e_processing_latency_percentiles" usage:"comma-separated percentiles, in (0,1], of the end-to-end latency (from publish to finish) to track"`
	E2EWindow              time.Duration `flag:"e2e-processing-latency-window-time" usage:"sliding window over which end-to-end latency percentiles are computed"`

	// Logging and shutdown.
	LogLevel     logline.Level `flag:"log-level" usage:"log level: debug, info, warn, error or fatal"`
	LogPrefix    string        `flag:"log-prefix" usage:"log message prefix"`
	LogFormat    string        `flag:"log-format" usage:"log format: stock (plain text, as in upstream NSQ) or json"`
	Verbose      bool          `flag:"verbose" usage:"accepted for compatibility; has no effect"`
	SigtermMode  string        `flag:"sigterm-mode" usage:"action on SIGTERM: shutdown, or drain, which unregisters topics, rejects publishes and lets connected consumers finish before exiting"`
	DrainTimeout time.Duration `flag:"drain-timeout" usage:"maximum duration of a drain, after which nsqd exits and leaves the remaining messages on disk; 0 means no limit"`
}

// Default returns the options of an nsqd that is started without flags.
func Default() *Options {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	// Use upstream's default ID, so that migrated nsqds keep their IDs.
	sum := md5.New()
	io.WriteString(sum, host)
	return &Options{
		NodeID:              int64(crc32.ChecksumIEEE(sum.Sum(nil)) % 1024),
		TCPAddress:          "0.0.0.0:4150",
		HTTPAddress:         "0.0.0.0:4151",
		HTTPSAddress:        "0.0.0.0:4152",
		BroadcastAddress:    host,
		AuthHTTPMethod:      "get",
		FollowChannels:      "all",
		HTTPConnectTimeout:  2 * time.Second,
		HTTPRequestTimeout:  5 * time.Second,
		AllowConfigFromCIDR: "127.0.0.1/8",

		MemQueueSize:    10000,
		MaxBytesPerFile: 100 << 20,
		SyncEvery:       1,
		SyncTimeout:     2 * time.Second,
		DiskReserve:     8 << 20,

		Copies:            1,
		CopiesDiskPercent: 50,
		TakeoverAfter:     time.Minute,

		MsgTimeout:    time.Minute,
		MaxMsgTimeout: 15 * time.Minute,
		MaxMsgSize:    1 << 20,
		MaxBodySize:   5 << 20,
		MaxReqTimeout: time.Hour,
		ClientTimeout: time.Minute,

		MaxHeartbeatInterval:   time.Minute,
		MaxRdyCount:            2500,
		MaxOutputBufferSize:    64 << 10,
		MaxOutputBufferTimeout: 30 * time.Second,
		MinOutputBufferTimeout: 25 * time.Millisecond,
		OutputBufferTimeout:    250 * time.Millisecond,
		MaxConnections:         65536,

		QueueScanSelectionCount: 20,
		QueueScanWorkerPoolMax:  4,

		TLSMinVersion:   TLS12,
		DeflateEnabled:  true,
		MaxDeflateLevel: 6,
		SnappyEnabled:   true,

		StatsdPrefix:        "nsq.%s",
		StatsdInterval:      time.Minute,
		StatsdMemStats:      true,
		StatsdUDPPacketSize: 508,
		E2EWindow:           10 * time.Minute,

		LogLevel:     logline.Level(hclog.Info),
		LogPrefix:    "[nsqd] ",
		LogFormat:    "stock",
		SigtermMode:  "shutdown",
		DrainTimeout: 0,
	}
}

// MaxDefer is the longest delay of a deferred publish.
func MaxDefer(o *Options) time.Duration {
	if o.MaxDeferTimeout != 0 {
		return o.MaxDeferTimeout
	}
	return o.MaxReqTimeout
}

// With --enable-experiment=topology-aware-consumption, a message goes to a ready consumer in the
// nsqd's zone, or else to one in its region, or else to any consumer.

// ExperimentTopology is a value of --enable-experiment.
const ExperimentTopology = "topology-aware-consumption"
