package options

import (
	"cmp"
	"fmt"

	"nsqraft/internal/api/stats"
)

// SyncsPublishes reports whether a publish is acknowledged only after an fsync.
func SyncsPublishes(o *Options) bool { return o.SyncEvery == 1 }

// WritesPublishes reports whether a publish is acknowledged only after its messages and queues are in files.
// With replication, a crash of the process would otherwise leave the replica with the only copy.
func WritesPublishes(o *Options) bool { return SyncsPublishes(o) || o.Copies > 1 }

// MemoryLimit returns how many memory-only messages a durable queue may hold.
func MemoryLimit(o *Options) int64 {
	if WritesPublishes(o) {
		return 0
	}
	return o.MemQueueSize
}

// KeepsMessagesInMemory reports whether a durable queue may have memory-only messages.
func KeepsMessagesInMemory(o *Options) bool {
	return MemoryLimit(o) > 0
}

// Durability returns what the options promise for an acknowledged message.
func Durability(o *Options) stats.Durability {
	switch {
	case SyncsPublishes(o):
		return stats.Synced
	case KeepsMessagesInMemory(o):
		return stats.InMemory
	}
	return stats.Written
}

// RequiresReplica reports whether a publish to a durable queue succeeds only if the replica has stored it.
func RequiresReplica(o *Options) bool { return cmp.Or(o.CopiesRequired, o.Copies) > 1 }

// LossWarning says which acknowledged messages a crash can lose. It is empty if publishes are synced.
func LossWarning(o *Options) string {
	if SyncsPublishes(o) {
		return ""
	}
	loss := fmt.Sprintf("a power failure can lose the messages of the last %v (--sync-timeout)", o.SyncTimeout)
	switch {
	case KeepsMessagesInMemory(o):
		loss = fmt.Sprintf("a crash loses the messages in memory: up to %d per topic and channel (--mem-queue-size), "+
			"and also the deferred and in-flight ones; %s", o.MemQueueSize, loss)
	case RequiresReplica(o):
		loss += ", if it also affects the replica"
	}
	return "--sync-every is not 1, so nsqd acknowledges messages before they are synced, and " + loss + ". To lose none, set --sync-every=1"
}
