// Package compare runs random sequences of operations against upstream NSQ and nsqraft, and
// compares the results. Each system is two nsqds and an nsqlookupd, driven through upstream's API.
//
// A run applies one operation to both systems, waits until upstream is idle, and then waits until
// nsqraft passes a check against upstream's state. A check that does not pass in time is a failure.
// The failing sequence is shrunk and printed. From the repository's root:
//
//	go test -C interop -count=1 ./compare -seeds=60 -parallel 8
//	go test -C interop -count=1 ./compare -run TestSeeds -seed=17 -v   also prints the sequence
//	go test -C interop -count=1 ./compare -run TestSequences           compare/testdata/*.txt
//	go test -C interop -count=1 ./compare -against=stock               checks the test's determinism
//
// The sequences avoid the cases in which upstream's result depends on chance. A channel has at most
// one consumer, whose RDY count is 0 or exceeds the backlog. Messages do not time out, ephemeral
// queues do not overflow, and nsqd stops gracefully.
//
// A run allows for these deviations, which package conformance lists:
//
//   - nsqraft's registry removes an ephemeral name with its last registration, also when the nsqd
//     disconnects. A name that an operator created stays until it has had a registration. An
//     ephemeral topic's ephemeral channels are removed with it. The run applies these rules to
//     upstream's nsqlookupd after each operation.
//   - nsqraft keeps the delay of a message that it writes to disk. A sequence with long delays
//     therefore has no nsqd restart and the default --mem-queue-size.
//
// nsqraft also retains the first messages of a topic that starts while the nsqlookupd is stopped, for its later
// channels. The check "equal" ends that retention after each operation, and the check "at-least" keeps it.
//
// TestLoads covers what the sequences avoid. Each seed selects a message size, a consumer speed, a RDY
// count and a number of queues. The test compares timeouts, peak memory and disk use on one nsqd:
//
//	go test -C interop -count=1 ./compare -run TestLoads -loads=40 -v
package compare

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
