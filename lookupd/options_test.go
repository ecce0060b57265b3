package lookupd

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestCheckRejectsOrWarnsAboutInvalidOptions(t *testing.T) {
	three := []string{"n1=a:4162,n2=b:4162,n3=c:4162"}
	tests := []struct {
		name string
		set  func(*Options)
		want string // part of the error or warning; empty: valid
	}{
		{"defaults", func(*Options) {}, ""},
		{"three members", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n2", "d", three }, ""},
		{"single member with a data path", func(o *Options) { o.NodeID, o.DataPath = "n1", "d" }, ""},
		{"join", func(o *Options) { o.NodeID, o.DataPath, o.Join = "n4", "d", "a:4162" }, ""},
		{"no data path", func(o *Options) { o.NodeID, o.InitialCluster = "n1", three }, "require --data-path"},
		{"initial cluster and join", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster, o.Join = "n1", "d", three, "a:4162" }, "not both"},
		{"not in the initial cluster", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n4", "d", three }, "no entry for this member"},
		{"conflicting advertise address", func(o *Options) {
			o.NodeID, o.DataPath, o.InitialCluster, o.RaftAdvertise = "n1", "d", three, "x:1"
		}, "differs from the address of"},
		{"duplicate ID", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1=a:1", "n1=b:1"} }, "lists n1 twice"},
		{"duplicate address", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1=a:1", "n2=a:1"} }, "the same address"},
		{"no address", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1"} }, "is not <id>=<host>:<port>"},
		{"spaces in a list", func(o *Options) {
			o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1=a:4162, n2 = b:4162 ,", " n3=c:4162"}
		}, ""},
		{"no port", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1=a:4162/"} }, `"4162/" is not a valid port`},
		{"two addresses to listen on", func(o *Options) { o.HTTPAddress = "127.0.0.1:4161, 127.0.0.2:4161" }, "--http-address"},
		{"unspecified broadcast address", func(o *Options) { o.BroadcastAddress = "0.0.0.0" }, "warning: --broadcast-address"},
		{"unreachable Raft address", func(o *Options) { o.NodeID, o.DataPath, o.BroadcastAddress = "n1", "d", "a:4160" }, "set --raft-advertise"},
		{"unreachable broadcast address of a member", func(o *Options) {
			o.NodeID, o.DataPath, o.InitialCluster, o.BroadcastAddress = "n2", "d", three, "x:1"
		}, `warning: --broadcast-address "x:1" must be a host, without a port; using b,`},
		{"empty listen address", func(o *Options) { o.HTTPAddress = "" }, "warning: --http-address"},
		{"undialable address", func(o *Options) { o.NodeID, o.DataPath, o.InitialCluster = "n1", "d", []string{"n1=0.0.0.0:4162"} }, "other hosts cannot connect"},
		{"invalid ID", func(o *Options) { o.NodeID, o.DataPath = "n/1", "d" }, "--node-id"},
		{"invalid join address", func(o *Options) { o.NodeID, o.DataPath, o.Join = "n1", "d", "a" }, "--join"},
		{"TLS without cluster", func(o *Options) { o.TLSCert = "x" }, "require --data-path"},
		{"short grace period", func(o *Options) { o.SessionGrace = 30 * time.Second }, "--session-grace"},
		{"unknown timing", func(o *Options) { o.RaftTiming = "alone" }, "--raft-timing"},
		{"election timeout below the heartbeat timeout", func(o *Options) { o.HeartbeatTimeout, o.ElectionTimeout = time.Second, 500*time.Millisecond }, "--raft-election-timeout"},
		{"lease above the heartbeat timeout", func(o *Options) { o.LeaderLeaseTimeout = time.Second }, "--raft-leader-lease-timeout"},
		{"tiny timeout", func(o *Options) { o.LeaderLeaseTimeout = time.Millisecond }, "at least 5ms"},
		{"no inactive timeout", func(o *Options) { o.InactiveProducerTimeout = 0 }, "--inactive-producer-timeout"},
		{"negative tombstone lifetime", func(o *Options) { o.TombstoneLifetime = -1 }, "warning: --tombstone-lifetime"},
		{"certificate without key", func(o *Options) { o.NodeID, o.DataPath, o.TLSCert = "n1", "d", "x" }, "--raft-tls-cert"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := DefaultOptions()
			tt.set(o)
			err := checkOptions(o)
			if err != nil && strings.HasPrefix(err.Error(), "warning: ") != strings.HasPrefix(tt.want, "warning: ") {
				t.Errorf("%s: wrong severity: got %v, want %q", tt.name, err, tt.want)
			}
			switch {
			case tt.want == "" && err != nil:
				t.Errorf("got %v, want valid", err)
			case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("got %v, want %q in it", err, tt.want)
			}
		})
	}
}

func TestExplicitTimeoutOverridesTheTimingPreset(t *testing.T) {
	o := DefaultOptions()
	o.RaftTiming, o.ElectionTimeout = "wan", 2*time.Second
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	if o.HeartbeatTimeout != 500*time.Millisecond || o.ElectionTimeout != 2*time.Second || o.LeaderLeaseTimeout != 500*time.Millisecond {
		t.Errorf("got %v/%v/%v, want the wan preset with an election timeout of 2s", o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout)
	}
}

// checkOptions returns the error of o.Check, or its warnings, each with the prefix "warning: ".
func checkOptions(o *Options) error {
	warnings, err := o.Check()
	for _, w := range warnings {
		err = errors.Join(err, errors.New("warning: "+w))
	}
	return err
}
