// Package simulation tests whole nsqds under random faults. It has only tests, which need the build tag
// "invariants".
//
// A run starts an nsqlookupd and two to six nsqds in a testing/synctest bubble, on a simulated network and
// simulated disks. Publishers and consumers speak the TCP protocol, and an operator uses the client of
// nsqctl. A ledger accounts for each acknowledged body in each channel.
//
//	make simulate
//	make replay SEED=17
//
// A seed determines the configuration and the planned faults. Both targets run it on a patched Go runtime, where
// it usually determines the order of goroutines too. Under a plain go test, that order is random.
// If the patch does not fit the installed Go, both targets report that and run without it.
//
// NSQRAFT_SEED selects another range of seeds. It does not change what a seed does, so the replay of a failed seed
// does not need the variable.
//
// # Faults
//
// Each seed selects its flags, policies, clients, faults and operator commands. A third use the settings of
// deploy/production, and a sixth those of the packages. A third of the seeds have memory pressure, which follows
// the simulated clock. A disk has a size, and can be slow, hang, fail, corrupt blocks and lose unsynced writes,
// also in some or all blocks of the kernel's writeback.
// A fault that destroys data waits until the last one is repaired; all others overlap, including failing fsyncs.
// Many faults aim at a host that is catching up or importing, because these states are brief.
//
// Mixed faults excuse most duplicates, so a fifth of the production seeds have only graceful stops and excuse
// none. Half of these seeds reboot one host at a time with --takeover-after-stop=5s. The others stop two or all
// hosts together with the shipped delay, and must not fail over.
//
// A tenth of the seeds start five or six nsqds one after another, in two or three zones. A whole zone then loses
// power, is partitioned or is permanently lost, at a round trip of 2 or 60 ms.
//
// In about a sixth of the seeds, one channel is created up to a minute after its topic. Its consumer has polled
// before, so the channel must receive every message.
//
// In half of all seeds, each publisher has up to 16 commands in flight on one connection. An OK does not name its
// command, so the publisher mixes in commands that nsqd must refuse.
//
// # Checks
//
// The checks are the guarantees of docs/concepts/guarantees.md. limits_test.go lists each documented exception.
//
//   - Loss: Each acknowledged body is finished in each channel, or as its dead letter. A fault excuses only
//     messages on its own host.
//   - Acknowledgement: With --sync-every=1, an fsync of the message precedes its OK. With --copies-required=2,
//     another host has written the message, and with both flags it has synced it.
//   - Response: Each response to a pipelined publish fits its command. A message is never delivered if a size limit
//     refused it, or if it followed a fatal refusal of a topic name or by a size limit. A graceful stop answers
//     every publish that it has stored.
//   - Origin: A dead letter names the channel that gave it up. Where two channels share a dead-letter topic, only a
//     redrive to the source delivers it. Only a corrupt disk may lose an origin.
//   - Corruption: Each delivered body was published to that topic. Only a power failure may zero a part of one, if
//     the nsqd lacks --sync-every=1 and then starts without a replica.
//   - Duplicates: A graceful restart or drain repeats only in-flight messages. A slow disk, a slow link or a
//     registry outage repeats none. Another fault or an operator's move may repeat an affected message twice, or
//     once per record on disk. A fault affects the messages of its host and those that have failed over.
//   - Order: A channel first delivers the messages of one connection in publish order, and likewise a message that was
//     acknowledged before another was sent. Only the exceptions of "Order" in nsqd/DESIGN.md are allowed.
//   - Deferral: No deferred publish is delivered early, unless its host loses power without --sync-every=1. Without
//     a fault, neither is a requeued message.
//   - Crash: A kill undoes no finish, deletion, attempt or REQ delay that a working disk has had 3 s to store. A
//     power failure reaches back to the last commit of the journal, and a failover to the last time in sync.
//   - Damage: A kill or a power failure leaves no .bad file and no count of damaged messages. With --sync-every=1,
//     neither does a lost write.
//   - Statistics: After each start and failover, pauses equal the acknowledged commands, and the depth and the
//     deferred count each cover the undelivered messages. For a channel without consumers, a ninth of the seeds
//     compare exact counts.
//   - Deletion: A channel that was deleted without a warning does not return.
//   - Idle: max-idle deletes a channel only if no nsqd had a consumer, a pause or a restart within the period, and
//     all were reachable or had failed over. An abandoned channel disappears unless a lost nsqd is awaited.
//   - Space: Copies stay within their budget, and an empty cluster keeps only the last file of each queue and two
//     of each copy.
//   - Progress: Two minutes after the faults, all messages are delivered without the lost hosts. After their
//     replacement, all nsqds are healthy and in sync.
//   - Placement: A minute after the recovery, each replica is as distant as the running nsqds allow, and then stays
//     there. A move refuses no publish.
//   - Zone loss: Once the placement has settled, the permanent loss of a zone loses no acknowledged message, and a
//     failed zone delays a publish in another zone by at most 5 s.
//   - Status: Data safety is not healthy while the working nsqds lack messages. After a healthy verdict, any host
//     may be lost.
//
// A series of seeds fails if it misses a seeded defect or never reaches a mechanism that mechanisms_test.go lists.
//
// # Related tests
//
// A second, deterministic simulation runs only the replication protocol. It adds restored disks and registries, and
// changed addresses. -seed=N replays one run:
//
//	go test ./nsqd/internal/replication -run 'TestSimulation$' -seeds=10000
//
// A third test uses real processes. It kills, damages, restores and destroys nsqds under load, and counts lost and
// duplicate messages.
//
//	go test -C interop ./faults -v -run RandomFaults -replication-faults=200 -timeout 40m
package simulation
