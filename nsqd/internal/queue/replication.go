package queue

import (
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/replication"
)

// ReplicationQueues returns the topics and channels as message replication uses them.
func (b *Broker) ReplicationQueues() replication.Queues { return b.replication }

// Replicate makes the queues report their changes to p, and holds their deliveries until p resumes
// them. It must precede Load.
func (b *Broker) Replicate(p *replication.Primary) {
	b.env.replication = p
	b.env.refusals.exclusion = p.Exclusion
	b.replication.listed = p.Listed
	b.health.OnDamage(p.Damaged)
	b.env.gate.held.Store(true)
	// A holder may be unreachable now. A torn message would then take the place of its good copy. With
	// --sync-every=1, the message log prevents torn messages, so a zeroed sector is part of an intact body.
	if p.HasHolders() && !options.SyncsPublishes(b.opts) {
		b.env.dir.SkipTorn()
	}
}

// AdmitWrite returns an error if writing size bytes to the data directory would take the disk
// reserve. Otherwise the caller must call done after the write.
func (b *Broker) AdmitWrite(size int64) (done func(), err error) { return b.reserve.AdmitWrite(size) }

// OldCopyOptions returns the options with which package oldcopies reads disk queues.
func (b *Broker) OldCopyOptions() diskqueue.Options {
	return diskqueue.Options{
		MaxMessage: headerSize + int(max(b.opts.MaxMsgSize, datapath.MaxStoredBody)),
		Plausible:  datapath.Plausible,
		Log:        b.log,
	}
}
