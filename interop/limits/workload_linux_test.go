package limits

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"nsqraft/interop/internal/harness"
)

// A workload publishes to its topics in turn. Each channel has one go-nsq consumer.
type workload struct {
	Flags       []string
	Replicated  bool // nsqraft has a replica, in a second container with the same limit
	Topics      []topic
	MaxInFlight int
	CPUs        float64 // the CPU quota; 0 for none
	Tmpfs       string  // the mount options of a tmpfs for the data directory; "": the data is on a disk
	Volume      string  // the name of a Docker volume for the data directory; "": the data ends with the container
	Failure     failure

	Singles   bool // small messages are published one at a time too
	Live      bool // the consumers are ready during the publishes; otherwise they find a backlog
	FullBatch bool // no consumer answers until all have as many messages in flight as they can
	Ephemeral bool // the channels are ephemeral
	Tail      bool // each topic has a further, ephemeral channel, whose consumer never answers
	Outage    bool // finally, a few small messages arrive while the handlers fail for outageDuration
}

type topic struct {
	Channels, Messages int
	Size               int // of a body, in bytes; a multiple of 4
}

// A failure selects the deliveries that a handler requeues.
type failure string

const (
	noFailure   failure = ""
	requeueOnce failure = "requeue-once" // each first attempt, without a delay
	deferOnce   failure = "defer-once"   // each first attempt, with a delay
	poison      failure = "poison"       // every attempt of each tenth message, until go-nsq discards it
)

// outageMessages is the number of messages per topic that arrive during an outage.
const outageMessages = 5

// body returns the body of message n, which repeats n. The messages of an outage follow the others.
func (t topic) body(n int) []byte {
	size := t.Size
	if n >= t.Messages {
		size = 200
	}
	return bytes.Repeat(binary.BigEndian.AppendUint32(nil, uint32(n)), size/4)
}

func pick[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

// generate returns the workload of a seed, and the percentage of the limit that upstream uses.
func generate(seed uint64) (w workload, percent int) {
	const noMemory, unsynced = "--mem-queue-size=0", harness.Unsynced
	rng := rand.New(rand.NewPCG(seed, 1))
	w = workload{
		Flags:       pick(rng, []string{unsynced}, []string{unsynced}, []string{unsynced}, []string{synced}, []string{synced}, []string{noMemory, unsynced}, []string{noMemory, synced}),
		MaxInFlight: pick(rng, 1, 10, 200, 200, 2500),
		Failure:     pick(rng, noFailure, noFailure, requeueOnce, deferOnce, poison),
		Live:        rng.IntN(4) == 0,
		FullBatch:   rng.IntN(4) > 0,
	}
	onDisk := slices.Contains(w.Flags, noMemory)
	w.Replicated = rng.IntN(6) == 0
	w.Ephemeral = rng.IntN(6) == 0 && !onDisk                     // without a memory queue, upstream drops by chance
	w.Outage = rng.IntN(3) == 0 && w.MaxInFlight > outageMessages // at the RDY limit, upstream discards by chance

	// These bounds keep a seed to a few seconds, and a backlog below the default --mem-queue-size.
	deliveredBytes, deliveries := 320_000_000, 24_000
	if onDisk && slices.Contains(w.Flags, synced) {
		deliveries = 600 // upstream syncs several times for each
	}
	t := topic{Channels: pick(rng, 1, 2, 4, 8), Size: pick(rng, 4000, 30_000, 100_000, 200_000, 1_000_000, 10_000_000)}
	published := min(pick(rng, 30, 50, 100, 160)*1_000_000, deliveredBytes/t.Channels)
	t.Messages = min(published/t.Size, deliveries/t.Channels, 9000)
	w.Topics = []topic{t}

	return w, pick(rng, 75, 75, 65, 55)
}
