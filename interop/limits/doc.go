// Package limits compares nsqd with upstream's in Docker containers with a memory limit. Where
// upstream finishes a workload with a quarter of the limit to spare, nsqraft must finish it too, and
// its go-nsq consumers must discard no more messages.
//
// With its default flags, nsqraft also loses no acknowledged message when it reaches the limit.
//
// A seed selects the channels, the message size, max-in-flight, the failures of the handler, the
// durability mode and upstream's share of the limit. Upstream does not adapt to a limit, so it runs
// first in a large container, and its peak resident memory determines the limit for nsqraft.
//
// The tests need Linux and a local Docker Engine, but no registry. From the repository's root:
//
//	go test -C interop -count=1 -v ./limits -short -skip Throttled    the cases of standard CI
//	go test -C interop -count=1 -v ./limits -run TestSeeds -seeds=50
//	go test -C interop -count=1 -v ./limits -run TestSeeds -seed=17 -limit=96
//	go test -C interop -count=1 -v ./limits -bin-dir=/opt/nsq/bin     other static binaries
package limits
