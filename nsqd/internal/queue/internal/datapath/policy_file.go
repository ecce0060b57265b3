package datapath

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// policyFileName is the name of the file in the data directory, and its key in health.
const policyFileName = "nsqd.policies.json"

// A PolicyFile applies the registry's queue policies and stores them, so that they hold after a
// restart without any nsqlookupd. It implements lookup.PolicyStore. The file exists only after the
// first policy change.
type PolicyFile struct {
	// Read-only.
	fs     datadir.FS
	opts   *options.Options
	log    hclog.Logger
	health *diskspace.Health
	apply  func(*policy.Set)
	wake   chan struct{} // signals a change; has capacity 1

	received atomic.Pointer[wire.Policies]   // nil: none
	applied  atomic.Pointer[appliedPolicies] // nil: none
	saved    *wire.Policies                  // the file's content; owned by the caller of load or save
}

// appliedPolicies are the last policies that formed a valid set.
type appliedPolicies struct {
	encoded  *wire.Policies  // as received, including the settings that this version does not support
	document policy.Document // as enforced
}

func (f *PolicyFile) path() string { return filepath.Join(f.opts.DataPath, policyFileName) }

// load applies the stored policies. If the file is unusable, nsqd starts without policies, which
// discards no message, and the registry's policies later replace the file.
func (f *PolicyFile) load() {
	stored, err := readPolicyFile(f.fs, f.path())
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		f.log.Error("failed to load the queue policies; none applies until an nsqlookupd sends them",
			"path", f.path(), "err", fsutil.ExplainPermission(err, f.opts.DataPath))
	default:
		f.saved = stored
		f.Replace(stored)
	}
}

// Current implements lookup.PolicyStore.
func (f *PolicyFile) Current() *wire.Policies {
	if p := f.received.Load(); p != nil {
		return p
	}
	return new(wire.Policies)
}

// Replace implements lookup.PolicyStore. The file is written in the background.
func (f *PolicyFile) Replace(p *wire.Policies) {
	f.received.Store(p)
	set, unsupported, err := decodePolicies(p.List)
	if err != nil {
		f.log.Error("failed to apply the queue policies; the previous ones remain in effect",
			"cluster", p.Cluster, "revision", p.Revision, "err", err)
		return
	}
	f.apply(set)
	f.applied.Store(&appliedPolicies{p, policy.Document{Cluster: p.Cluster, Revision: p.Revision, Changed: p.Changed, Policies: set.All()}})
	f.log.Info("applied the queue policies", "policies", set.Len(), "cluster", p.Cluster, "revision", p.Revision)
	if len(unsupported) > 0 {
		f.log.Warn("this version does not support some queue policies and exempts their queues; upgrade nsqd",
			"policies", len(unsupported), "first", unsupported[0])
	}
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Enforced returns the policies that apply. The caller must not modify them.
func (f *PolicyFile) Enforced() *policy.Document {
	if applied := f.applied.Load(); applied != nil {
		return &applied.document
	}
	return &policy.Document{Policies: []policy.Policy{}}
}

// run writes changes until ctx is done, and retries failed writes.
func (f *PolicyFile) run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-f.wake:
		case <-ctx.Done():
		}
		for !f.save() && ctx.Err() == nil {
			ctxtime.Sleep(ctx, metadataRetry)
		}
	}
}

// save writes the file if it is out of date, and reports whether it is current. A failure makes the
// server unhealthy until a later call succeeds. Calls must not overlap.
func (f *PolicyFile) save() bool {
	applied := f.applied.Load()
	if applied == nil || applied.encoded == f.saved {
		return true
	}
	if err := writePolicyFile(f.fs, f.path(), applied.encoded); err != nil {
		f.health.FailedUntilSuccess(policyFileName,
			fmt.Errorf("failed to store the queue policies - %w", fsutil.ExplainPermission(err, f.opts.DataPath)))
		return false
	}
	f.saved = applied.encoded
	f.health.Succeeded(policyFileName)
	return true
}
