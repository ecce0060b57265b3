package fsm

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"testing"

	"nsqraft/fsm/fsmpb"
)

// benchBatch is the maximum number of mutations in a writer's batch.
const benchBatch = 1024

// A shape is a registry in which each nsqd registers every channel of every topic, or only the
// topics if channels is 0.
type shape struct {
	topics, channels, nsqds int
}

// Both shapes have at least a million registrations.
var (
	wide = shape{topics: 1000, channels: 10, nsqds: 100}
	flat = shape{topics: 1000, channels: 0, nsqds: 1000}
)

func (s shape) String() string {
	return fmt.Sprintf("%dx%dx%d", s.topics, s.channels, s.nsqds)
}

// build applies the shape to r, nsqd by nsqd as in a reconnect storm, and
// returns the number of mutations.
func (s shape) build(r *Registry) int {
	log := &batches{registry: r}
	for n := range s.nsqds {
		serial := uint64(n + 1)
		log.add(OpenSession(serial, &fsmpb.Producer{
			BroadcastAddress: fmt.Sprintf("nsqd-%04d.example.net", n),
			TcpPort:          4150,
			HttpPort:         4151,
			Hostname:         fmt.Sprintf("nsqd-%04d", n),
			Version:          "1.3.0",
			RemoteAddress:    fmt.Sprintf("10.0.%d.%d:53124", n/250, n%250),
		}))
		for t := range s.topics {
			topic := fmt.Sprintf("topic-%04d", t)
			if s.channels == 0 {
				log.add(Register(serial, topic, ""))
			}
			for c := range s.channels {
				log.add(Register(serial, topic, fmt.Sprintf("channel-%02d", c)))
			}
		}
	}
	log.flush()
	return log.mutations
}

// batches gathers mutations into the batches of one writer.
type batches struct {
	registry  *Registry
	gathered  []*fsmpb.Mutation
	sequence  uint64
	mutations int
}

func (b *batches) add(m *fsmpb.Mutation) {
	b.gathered = append(b.gathered, m)
	b.mutations++
	if len(b.gathered) == benchBatch {
		b.flush()
	}
}

func (b *batches) flush() {
	b.sequence++
	b.registry.Apply(b.sequence, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: b.sequence, Mutations: b.gathered})
	b.gathered = nil
}

func liveBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func BenchmarkApply(b *testing.B) {
	for _, shape := range []shape{wide, flat} {
		b.Run(shape.String(), func(b *testing.B) {
			mutations := 0
			for b.Loop() {
				mutations += shape.build(New())
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(mutations), "ns/registration")
		})
	}
}

// BenchmarkApplySingle applies batches of one REGISTER each to a registry with
// a million registrations.
func BenchmarkApplySingle(b *testing.B) {
	r := New()
	wide.build(r)
	sequence := r.View().Lives()[0].Sequence
	for i := 0; b.Loop(); i++ {
		sequence++
		r.Apply(r.index+1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: sequence, Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_Register{Register: &fsmpb.Register{
				Session: uint64(i%wide.nsqds + 1),
				Topic:   fmt.Sprintf("topic-%04d", i%wide.topics),
				Channel: fmt.Sprintf("more-%d", i%50),
			}}},
		}})
	}
}

// BenchmarkEndSession ends one session in each iteration, with all registrations of its nsqd. That
// is the cost of EndNode for each session.
func BenchmarkEndSession(b *testing.B) {
	r := New()
	var sequence, serial uint64
	for b.Loop() {
		if serial == 0 {
			b.StopTimer()
			r = New()
			wide.build(r)
			sequence, serial = r.View().Lives()[0].Sequence, uint64(wide.nsqds)
			b.StartTimer()
		}
		sequence++
		r.Apply(r.index+1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: sequence, Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_EndSession{EndSession: &fsmpb.EndSession{Session: serial}}},
		}})
		serial--
	}
}

func BenchmarkWriteSnapshot(b *testing.B) {
	for _, shape := range []shape{wide, flat} {
		b.Run(shape.String(), func(b *testing.B) {
			r := New()
			shape.build(r)
			for b.Loop() {
				if err := r.View().WriteSnapshot(io.Discard); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkRestore also reports the bytes for each registration in the file, in a restored registry
// and in one that applied the log.
func BenchmarkRestore(b *testing.B) {
	for _, shape := range []shape{wide, flat} {
		b.Run(shape.String(), func(b *testing.B) {
			before := liveBytes()
			applied := New()
			shape.build(applied)
			appliedBytes := liveBytes() - before
			registrations := float64(applied.View().Counts().Registrations)

			var file bytes.Buffer
			if err := applied.View().WriteSnapshot(&file); err != nil {
				b.Fatal(err)
			}
			before = liveBytes()
			restored := New()
			if err := restored.Restore(bytes.NewReader(file.Bytes())); err != nil {
				b.Fatal(err)
			}
			restoredBytes := liveBytes() - before
			runtime.KeepAlive(applied)
			runtime.KeepAlive(restored)

			for b.Loop() {
				if err := New().Restore(bytes.NewReader(file.Bytes())); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(file.Len())/registrations, "file-B/registration")
			b.ReportMetric(float64(appliedBytes)/registrations, "applied-B/registration")
			b.ReportMetric(float64(restoredBytes)/registrations, "restored-B/registration")
		})
	}
}

// BenchmarkNodes reads the data of /nodes: every producer with its topics.
func BenchmarkNodes(b *testing.B) {
	r := New()
	wide.build(r)
	v := r.View()
	topics := 0
	for b.Loop() {
		for p := range v.Producers() {
			for range p.Topics() {
				topics++
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(topics), "ns/topic")
}

// BenchmarkApplyOwnTopics applies the log of 200 nsqds that each register 50 topics of their own
// with 2 channels. Each nsqd has one command in flight, so the batches are small and their
// mutations concern different topics. With several members, each nsqd registers with all of them.
func BenchmarkApplyOwnTopics(b *testing.B) {
	const nsqds, channels, perBatch = 200, 100, 32
	for _, members := range []int{1, 3} {
		var log []*fsmpb.Batch
		open := make([]*fsmpb.Batch, members)
		add := func(member int, m *fsmpb.Mutation) {
			if last := open[member]; last == nil || len(last.Mutations) == perBatch {
				open[member] = &fsmpb.Batch{Writer: fmt.Sprint("n", member), Epoch: 1, Sequence: last.GetSequence() + 1}
				log = append(log, open[member])
			}
			open[member].Mutations = append(open[member].Mutations, m)
		}
		for channel := -1; channel < channels; channel++ {
			for member := range members {
				for i := range nsqds {
					n := i * 77 % nsqds // commands do not arrive in the order of their names
					if channel < 0 {
						add(member, OpenSession(uint64(n+1), &fsmpb.Producer{BroadcastAddress: fmt.Sprintf("nsqd-%04d.example.net", n), TcpPort: 4150, HttpPort: 4151}))
						continue
					}
					add(member, Register(uint64(n+1), fmt.Sprintf("topic-%d-%d", n, channel/2), fmt.Sprint("channel-", channel%2)))
				}
			}
		}
		b.Run(fmt.Sprintf("members=%d", members), func(b *testing.B) {
			b.ReportAllocs()
			var r *Registry
			for b.Loop() {
				r = New()
				for i, batch := range log {
					r.Apply(uint64(i+1), 1, batch)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*nsqds*channels*members), "ns/command")
			with, registrations := liveBytes(), r.View().Counts().Registrations
			r = nil
			b.ReportMetric(float64(with-liveBytes())/float64(registrations), "live-B/registration")
		})
	}
}
