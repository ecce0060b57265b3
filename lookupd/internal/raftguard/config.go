package raftguard

import (
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var errConfigField = errors.New("set the leader lease timeout: " +
	"this version of hashicorp/raft has no atomic field Raft.conf with its configuration")

// SetTimeouts changes the timeouts of a running Raft. It does not validate them or restart a running
// timer, and must not run concurrently with itself or with r.ReloadConfig.
//
// ReloadConfig cannot change the lease. Provisional responses (see leaseExtension) cannot replace that
// when the leader's own process pauses, because Raft checks the lease as soon as the process continues.
// Raft loads its configuration atomically for every use, so SetTimeouts stores that unexported field.
func SetTimeouts(r *raft.Raft, heartbeat, election, lease time.Duration) error {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return errConfigField
	}
	stored := (*atomic.Value)(field.Addr().UnsafePointer())
	config, ok := stored.Load().(raft.Config)
	if !ok {
		return errConfigField
	}
	config.HeartbeatTimeout = heartbeat
	config.ElectionTimeout = election
	config.LeaderLeaseTimeout = lease
	stored.Store(config)
	return nil
}
