package options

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
