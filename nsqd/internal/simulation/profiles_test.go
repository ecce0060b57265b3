//go:build invariants

package simulation

import (
	"fmt"
	"os"
	"testing"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/shipped"
	"nsqraft/nsqd"
)

// A profile has the settings of a directory in deploy/, without addresses, TLS and access control.
type profile struct {
	options  nsqd.Options
	policies []policy.Policy
}

// profiles is read-only once the tests run.
var profiles = make(map[shipped.Profile]*profile)

func TestMain(m *testing.M) {
	for _, name := range []shipped.Profile{shipped.Packaged, shipped.Production} {
		p, err := readProfile(name)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		profiles[name] = p
	}
	m.Run()
}

func readProfile(name shipped.Profile) (*profile, error) {
	settings, err := shipped.Read(name)
	if err != nil {
		return nil, err
	}
	p := &profile{options: *nsqd.DefaultOptions()}
	for _, s := range settings.Policies {
		p.policies = append(p.policies, s.Value)
	}
	return p, shipped.Apply(settings.NSQD.Portable(), &p.options)
}

// profileOf gives a third of the seeds the production settings, a sixth the packaged ones, and the others none.
func profileOf(seed uint64) shipped.Profile {
	return [6]shipped.Profile{0: shipped.Production, 2: shipped.Packaged, 3: shipped.Production}[seed%6]
}

// applyProfile replaces the random flags with the flags of c.Profile, and the random policies if it has any.
func (c *config) applyProfile() {
	p := profiles[c.Profile]
	o := &p.options
	c.SyncEvery, c.SegmentSize = o.SyncEvery, o.MaxBytesPerFile
	c.MemQueueSize, c.MemQueueBytes = o.MemQueueSize, int64(o.MemQueueBytes)
	if o.Copies > 1 {
		c.Replicated, c.Required, c.Mixed, c.Hosts = true, o.CopiesRequired > 1, false, 3
		c.TakeoverAfter, c.AfterStop = o.TakeoverAfter, o.TakeoverAfterStop
	}

	for _, rule := range p.policies {
		if rule.MaxAttempts > 0 {
			c.MaxAttempts, c.Shared, c.DeadLetterTopic = true, true, rule.DeadLetterTopic
		}
		c.MaxAge, c.Reject, c.DeadLetterLimit, c.DropOldest, c.MaxIdle = false, false, false, false, 0
	}
}

// production reports whether the run has the production flags, and max-attempts on all channels.
func (c config) production() bool { return c.Profile == shipped.Production }

// baseOptions returns the flags of the profile, or the defaults with a reserve that suits small disks.
func (c config) baseOptions() *nsqd.Options {
	if p := profiles[c.Profile]; p != nil {
		return new(p.options)
	}
	o := nsqd.DefaultOptions()
	o.DiskReserve = 256 << 10
	return o
}
