package options

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/stats"
)

func TestOnlyAnotherSyncEveryOptsOutOfDurability(t *testing.T) {
	for name, tt := range map[string]struct {
		change     func(*Options)
		durability stats.Durability
		replica    bool
		warning    string
	}{
		"no flags":         {func(*Options) {}, stats.Synced, false, ""},
		"--mem-queue-size": {func(o *Options) { o.MemQueueSize = 500 }, stats.Synced, false, ""},
		"--sync-timeout":   {func(o *Options) { o.SyncTimeout = time.Minute }, stats.Synced, false, ""},
		"--copies":         {func(o *Options) { o.Copies = 2 }, stats.Synced, true, ""},
		"one copy suffices": {
			func(o *Options) { o.Copies, o.CopiesRequired = 2, 1 }, stats.Synced, false, "",
		},
		"upstream's default": {
			func(o *Options) { o.SyncEvery = 2500 }, stats.InMemory, false, "and a crash loses the messages in memory: up to 10000 per",
		},
		"no memory queue": {
			func(o *Options) { o.SyncEvery, o.MemQueueSize = 2, 0 }, stats.Written, false, "and a power failure can lose the messages of the last 2s (--sync-timeout).",
		},
		"unsynced replication": {
			func(o *Options) { o.SyncEvery, o.Copies = 2500, 2 }, stats.Written, true, "if it also affects the replica",
		},
	} {
		o := Default()
		o.LookupdTCPAddresses = []string{"lookupd:4160"}
		tt.change(o)
		if got := RequiresReplica(o); got != tt.replica {
			t.Errorf("%s: a replica is required: %t, want %t", name, got, tt.replica)
		}
		if err := o.Validate(); err != nil || (o.CopiesRequired == 2) != tt.replica || o.CopiesRequired == 0 {
			t.Errorf("%s: Validate returned %v, and --copies-required is %d", name, err, o.CopiesRequired)
		}
		if got := Durability(o); got != tt.durability {
			t.Errorf("%s: the durability is %q, want %q", name, got, tt.durability)
		}
		if got := LossWarning(o); !strings.Contains(got, tt.warning) || (got == "") != (tt.warning == "") {
			t.Errorf("%s: the warning is %q, want %q in it", name, got, tt.warning)
		}
	}
}
