package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/cli/suggest"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// A Drill is a named fault scenario.
type Drill struct {
	Name    string
	Explain string     // one sentence: the fault and the expected result
	Needs   []env.Kind // fault kinds that the environment must support
	Stock   bool       // can run against upstream NSQ, which has no leader
	NSQD    bool       // requires at least one real nsqd
	Copies  bool       // requires message replication
	Clients int        // number of concurrent extra clients

	twoNSQDs bool // requires at least two real nsqds
	local    bool // requires a localCluster
	backsOff bool // may make the members extend their Raft timeouts
	requeues bool // lets a message fail more often than a policy may allow
	script   func(inj *injector)

	// kills has what the drill kills, and whether it stops an nsqd. The default is one member if Needs has env.Kill.
	kills []damage
}

// Fault durations. An upstream nsqd checks its connections only every 15 s, but failover
// problems appear in the first seconds.
const (
	down  = 2 * time.Second // outage of all members; longer than a write's timeout
	brief = 3 * time.Second
	long  = 8 * time.Second

	// throttledFor is long enough to tell continual elections from a cluster that settles.
	throttledFor = 20 * time.Second
)

// Catalogue lists the built-in drills, in the order in which the standard and copies profiles run them.
var Catalogue = []*Drill{
	{Name: "leader-kill", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 the leader; a new leader is elected immediately, and no lookup on the other members fails",
		script:  onLeader(env.Fault{Kind: env.Kill}, brief)},
	{Name: "leader-stop", Needs: kinds(env.Stop), Stock: true,
		Explain: "stop the leader with SIGTERM; it transfers leadership first, so writes pause only briefly",
		script:  onLeader(env.Fault{Kind: env.Stop}, brief)},
	{Name: "follower-kill", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 a follower; only its own clients are affected",
		script:  onFollower(env.Fault{Kind: env.Kill}, brief)},
	{Name: "leader-pause", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP the leader; a new leader is elected, and the old leader serves no stale consistent read after it resumes",
		script:  onLeader(env.Fault{Kind: env.Pause}, 5*time.Second)},
	{Name: "follower-pause", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP a follower; writes continue, and after it resumes its responses are current or marked as stale",
		script:  onFollower(env.Fault{Kind: env.Pause}, 5*time.Second)},
	{Name: "pause-all", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP all members; they resume after SIGCONT, and no session expires",
		script:  onAll(env.Fault{Kind: env.Pause}, brief)},
	{Name: "throttled-members", Needs: kinds(env.Throttle), backsOff: true,
		Explain: "let each member run for only 20 ms in about every 250 ms; leadership settles, and writes continue",
		script:  onAll(env.Fault{Kind: env.Throttle, Amount: 250 * time.Millisecond, Percent: 8}, throttledFor)},
	{Name: "leader-isolated", Needs: kinds(env.Isolate),
		Explain: "partition the leader from the other members; they elect a new leader, and the old leader rejects consistent reads",
		script:  onLeader(env.Fault{Kind: env.Isolate}, long)},
	{Name: "leader-deaf", Needs: kinds(env.Deaf),
		Explain: "block traffic from the other members to the leader; its outgoing traffic still arrives",
		script:  onLeader(env.Fault{Kind: env.Deaf}, long)},
	{Name: "leader-mute", Needs: kinds(env.Mute),
		Explain: "block traffic from the leader to the other members; its incoming traffic still arrives",
		script:  onLeader(env.Fault{Kind: env.Mute}, long)},
	{Name: "follower-deaf", Needs: kinds(env.Deaf),
		Explain: "block traffic from the other members to a follower; it must not disrupt the cluster with elections",
		script:  onFollower(env.Fault{Kind: env.Deaf}, long)},
	{Name: "bridge", Needs: kinds(env.Cut),
		Explain: "partition the leader from one follower; the third member reaches both and becomes the leader",
		script:  bridge},
	{Name: "leader-firewalled", Needs: kinds(env.Inbound),
		Explain: "drop the connections to the leader's Raft port, but not those that it opens; both other members commit within 5 s",
		script:  onLeader(env.Fault{Kind: env.Inbound}, partialOutage)},
	{Name: "one-way-link", Needs: kinds(env.OneWay),
		Explain: "drop the connections that a follower opens to the leader, but not those in the other direction; " +
			"all members commit within 5 s",
		script: oneWayLink},
	{Name: "mtu-black-hole", Needs: kinds(env.BlackHole),
		Explain: "drop the leader's packets of 1,400 bytes or more while its heartbeats pass; both other members commit within 5 s",
		script:  blackHole},
	{Name: "majority-split", Needs: kinds(env.Split),
		Explain: "partition the cluster, with the leader on the minority side",
		script:  onLeader(env.Fault{Kind: env.Split}, long)},
	{Name: "no-quorum", Needs: kinds(env.Isolate),
		Explain: "partition all members from each other; lookups continue and report their staleness, and writes wait for a quorum",
		script:  noQuorum},
	{Name: "one-survivor", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 all members but one; its lookups reflect a new topic and a new, moved or killed nsqd within 2 s",
		script:  oneSurvivor(env.Kill, false), kills: []damage{killsQuorum, killsNSQD}},
	{Name: "one-survivor-partitioned", Needs: kinds(env.Isolate, env.Kill), Stock: true, NSQD: true,
		Explain: "partition all members from each other; a member's lookups reflect a new topic and a new, moved or killed nsqd within 2 s",
		script:  oneSurvivor(env.Isolate, false), kills: []damage{killsNSQD}},
	{Name: "one-survivor-restart", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 all members and restart one; it serves stale data within 12 s, and then reflects each change within 2 s",
		script:  oneSurvivor(env.Kill, true), kills: []damage{killsAllMembers, killsNSQD}},
	{Name: "flapping-follower", Needs: kinds(env.Isolate),
		Explain: "disconnect and reconnect a follower's link at intervals of 500 ms",
		script:  func(inj *injector) { inj.flap(inj.follower()) }},
	{Name: "flapping-leader", Needs: kinds(env.Isolate),
		Explain: "disconnect and reconnect the leader's link at intervals of 500 ms",
		script:  func(inj *injector) { inj.flap(inj.leader()) }},
	{Name: "swizzle-clog", Needs: kinds(env.Isolate),
		Explain: "disconnect the members one at a time, then reconnect them in random order",
		script:  swizzle},
	{Name: "slow-link", Needs: kinds(env.Delay),
		Explain: "delay all traffic between members by 50 ms, with 30 ms of jitter",
		script:  onAll(env.Fault{Kind: env.Delay, Amount: 50 * time.Millisecond, Jitter: 30 * time.Millisecond}, long)},
	{Name: "thin-link", Needs: kinds(env.Thin, env.Wipe),
		Explain: "restart a follower with an empty disk on a 1 Mbit/s link; it fetches 30,000 topics without affecting the other members",
		script:  slowCatchUp(env.Fault{Kind: env.Thin, Rate: thinRate})},
	{Name: "far-node", Needs: kinds(env.Delay, env.Wipe), backsOff: true,
		Explain: "restart a follower with an empty disk and a 250 ms round trip; " +
			"it fetches 30,000 topics without affecting the other members",
		script: slowCatchUp(env.Fault{Kind: env.Delay, Amount: 125 * time.Millisecond})},
	{Name: "snapshot-interrupted", Needs: kinds(env.Thin, env.Kill, env.Isolate), local: true, backsOff: true,
		Explain: "partition the leader while it sends a snapshot to a follower; the other members commit within 5 s",
		script:  interruptedSnapshot},
	{Name: "lossy-link", Needs: kinds(env.Loss), backsOff: true,
		Explain: "drop 30 % of the packets that the leader sends to the other members",
		script:  onLeader(env.Fault{Kind: env.Loss, Percent: 30}, long)},
	{Name: "reordering-link", Needs: kinds(env.Reorder),
		Explain: "reorder the packets that the leader sends to the other members",
		script:  onLeader(env.Fault{Kind: env.Reorder, Percent: 25, Amount: 20 * time.Millisecond}, long)},
	{Name: "rolling-restart", Needs: kinds(env.Stop), Stock: true,
		Explain: "restart the members one at a time, as in an upgrade; no request to the other members fails",
		script:  rolling(env.Stop)},
	{Name: "kill-all", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 all members at once and restart them; no acknowledged write is lost",
		script:  onAll(env.Fault{Kind: env.Kill}, down), kills: []damage{killsAllMembers}},
	{Name: "cold-start", Needs: kinds(env.Kill),
		Explain: "kill -9 all members and restart them one at a time; " +
			"the first returns 503 or marks its responses as stale, and writes resume with the second",
		script: coldStart, kills: []damage{killsAllMembers}},
	{Name: "wiped-node", Needs: kinds(env.Wipe), Stock: true,
		Explain: "restart a follower with its old name and an empty disk; it does not vote until it has caught up",
		script:  onFollower(env.Fault{Kind: env.Wipe}, time.Second)},
	{Name: "wiped-majority", Needs: kinds(env.Kill, env.Wipe, env.Isolate),
		Explain: "kill the leader and wipe one follower's disk while the other follower lags; " +
			"both must wait for the old leader, which has the latest writes",
		script: wipedMajority, kills: []damage{killsQuorum}},
	{Name: "replace-all", Needs: kinds(env.Replace),
		Explain: "wipe the members' disks one at a time, each as soon as nsqctl cluster wait succeeds; the cluster never loses its quorum",
		script:  replaceAll},
	{Name: "remove-node", Needs: kinds(env.Remove),
		Explain: "remove a running follower from the cluster; it reports the removal to its clients, and later rejoins as a new member",
		script:  removeNode},
	{Name: "old-copies", Needs: kinds(env.Copy, env.Restore),
		Explain: "restore all data directories from copies made at different times, and start the newest last; " +
			"the members do not diverge, but one may refuse to run",
		script: oldCopies, kills: []damage{killsAllMembers}},
	{Name: "lost-majority", Needs: kinds(env.Recover),
		Explain: "wipe the disks of the leader and a follower; " +
			"nsqctl cluster recover forces a new cluster on the last member, and the others join it",
		script: lostMajority, kills: []damage{killsQuorum}},
	{Name: "rebuilt", Needs: kinds(env.Rebuild),
		Explain: "wipe the disks of all members; they form a new cluster, and the registry is restored from a backup",
		script:  onAll(env.Fault{Kind: env.Rebuild}, 0), kills: []damage{killsAllMembers}},
	{Name: "rolling-upgrade", Needs: kinds(env.Upgrade),
		Explain: "upgrade the members from an older version, one at a time; no request to the other members fails",
		script:  rolling(env.Upgrade)},
	{Name: "torn-log", Needs: kinds(env.TornLog),
		Explain: "truncate or overwrite the end of a stopped follower's log; it detects the damage or fetches the missing entries",
		script:  onFollower(env.Fault{Kind: env.TornLog}, time.Second)},
	{Name: "flipped-bit", Needs: kinds(env.FlipBit),
		Explain: "flip a bit in a stopped follower's log; its responses never diverge from those of the other members",
		script:  onFollower(env.Fault{Kind: env.FlipBit}, time.Second)},
	{Name: "disk-full", Needs: kinds(env.DiskFull),
		Explain: "fill the leader's disk; a new leader is elected, and the member recovers when space is freed",
		script:  onLeader(env.Fault{Kind: env.DiskFull}, long)},
	{Name: "snapshot-room", Needs: kinds(env.Cramped),
		Explain: "leave too little space for a snapshot on the leader's disk; " +
			"it removes the incomplete snapshot, and registrations continue",
		script: snapshotRoom},
	{Name: "slow-fsync", Needs: kinds(env.SlowFsync),
		Explain: "delay each fsync of the leader by 100 ms",
		script:  onLeader(env.Fault{Kind: env.SlowFsync, Amount: 100 * time.Millisecond}, long)},
	{Name: "slow-disk", Needs: kinds(env.SlowFsync, env.Wipe),
		Explain: "restart a follower with an empty disk that takes 500 ms per fsync; " +
			"it fetches 30,000 topics without affecting the other members",
		script: slowCatchUp(env.Fault{Kind: env.SlowFsync, Amount: 500 * time.Millisecond})},
	{Name: "disk-turns-slow", Needs: kinds(env.SlowFsync, env.Kill), Stock: true, backsOff: true,
		Explain: "delay each fsync of a running follower by 150 ms, then kill -9 the leader; the others commit within 5 s",
		script:  slowElection(1, 150*time.Millisecond)},
	{Name: "disks-turn-slow", Needs: kinds(env.SlowFsync, env.Kill), Stock: true, backsOff: true,
		Explain: "delay each fsync of two running followers by 80 ms, then kill -9 the leader; the others commit within 5 s",
		script:  slowElection(2, 80*time.Millisecond)},
	{Name: "disk-hang", Needs: kinds(env.DiskHang),
		Explain: "block all writes to the leader's disk; a new leader is elected",
		script:  onLeader(env.Fault{Kind: env.DiskHang}, long)},
	{Name: "disk-hang-follower", Needs: kinds(env.DiskHang),
		Explain: "block all writes to a follower's disk; the other members continue, and it catches up afterwards",
		script:  onFollower(env.Fault{Kind: env.DiskHang}, long)},
	{Name: "power-cut", Needs: kinds(env.PowerCut),
		Explain: "kill all members and discard the unsynced data on their disks; no acknowledged write is lost",
		script:  onAll(env.Fault{Kind: env.PowerCut}, down), kills: []damage{killsAllMembers}},
	{Name: "clock-jump", Needs: kinds(env.ClockJump),
		Explain: "set the leader's wall clock one hour ahead; no session or tombstone expires early",
		script:  onLeader(env.Fault{Kind: env.ClockJump, Amount: time.Hour}, long)},
	{Name: "clock-back", Needs: kinds(env.ClockJump),
		Explain: "set the leader's wall clock one hour back; no session or tombstone expires late",
		script:  onLeader(env.Fault{Kind: env.ClockJump, Amount: -time.Hour}, long)},
	{Name: "deleted-topics", Needs: kinds(env.Kill, env.Stop), NSQD: true,
		Explain: "kill a follower, then delete topics on an nsqd and stop the nsqd before the follower restarts; " +
			"no lookup lists the nsqd for those topics again",
		script: deletedTopics, kills: []damage{killsMember, stopsNSQD}},
	{Name: "deleted-pending", Needs: kinds(env.Isolate),
		Explain: "delete topics and channels that are pending on a partitioned follower; " +
			"they stay deleted, and a registration that followed a deletion is not lost",
		script: deletedPending},
	{Name: "delayed-writes", Needs: kinds(env.Mute),
		Explain: "let deletions time out on a follower that cannot send, and create their names again; " +
			"the names stay when the follower returns",
		script: delayedWrites},
	{Name: "late-clock", Needs: kinds(env.LateClock),
		Explain: "start one follower an hour behind and another an hour ahead, then correct their clocks; " +
			"tombstones created through any member last for their configured lifetime",
		script: lateClock},
	{Name: "hung-lookupd", Needs: kinds(env.Unreach), Stock: true,
		Explain: "make a healthy follower unreachable for clients; nsqds and consumers use the other members",
		script:  onFollower(env.Fault{Kind: env.Unreach}, long)},
	{Name: "single-address", Needs: kinds(env.Kill), NSQD: true, local: true,
		Explain: "kill -9 the only member that an nsqd names; the other members list the nsqd's new topic within 2 s, " +
			"and keep listing it while that member returns",
		script: singleAddress},
	{Name: "nsqd-crash", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 an nsqd that has a backlog; all members immediately stop listing it, " +
			"and with the default settings it loses no message",
		script: nsqdCrash, kills: []damage{killsNSQD}},
	{Name: "nsqd-stop", Needs: kinds(env.Stop), Stock: true, NSQD: true,
		Explain: "stop an nsqd with SIGTERM; it loses no message",
		script:  onNSQD(env.Fault{Kind: env.Stop}, brief), kills: []damage{stopsNSQD}},
	{Name: "nsqd-pause", Needs: kinds(env.Pause), NSQD: true, twoNSQDs: true,
		Explain: "SIGSTOP the nsqd that lookups list first; within 10 s every member lists it last, so that it delays no new consumer",
		script:  frozenNSQD},
	{Name: "nsqd-drain", Needs: kinds(env.Drain), NSQD: true,
		Explain: "drain an nsqd whose consumers are slow, and kill it after 10 s, as Docker does; it loses no message",
		script:  interruptedDrain, kills: []damage{killsNSQD}},
	{Name: "new-topics", Needs: kinds(env.Kill), NSQD: true, local: true,
		Explain: "start consumers before their topics exist, publish, and kill -9 an nsqd and a follower; " +
			"every channel receives every message",
		script: newTopics, kills: []damage{killsMember, killsNSQD}},
	{Name: "poison-message", Stock: true, NSQD: true, requeues: true,
		Explain: "a consumer with RDY 1 always requeues one message; the backlog behind it is still delivered",
		script:  poisonMessage},
	{Name: "host-lost", Needs: kinds(env.Wipe), Copies: true,
		Explain: "kill -9 a primary nsqd that has a backlog, and wipe its disk; its replica delivers the backlog",
		script:  onOwner(hostLost)},
	{Name: "keeper-lost", Needs: kinds(env.Wipe), Copies: true,
		Explain: "kill and wipe a replica, wait until a new replica is in sync, then kill and wipe the primary; " +
			"no acknowledged message is lost",
		script: onOwner(keeperLost)},
	{Name: "owner-crash", Needs: kinds(env.Kill), Copies: true,
		Explain: "kill -9 a primary nsqd and restart it immediately; no acknowledged message is lost",
		script:  onOwner(ownerCrash)},
	{Name: "owner-back", Needs: kinds(env.Kill), Copies: true,
		Explain: "kill -9 a primary nsqd and restart it with its data after the failover; " +
			"it delivers only messages that the replica never received",
		script: onOwner(ownerBack)},
	{Name: "owner-cut-off", Needs: kinds(env.CutOff), Copies: true,
		Explain: "partition a primary nsqd from its replica and all members, but not from clients, until failover occurs; " +
			"no message is lost, and some are delivered twice",
		script: onOwner(ownerCutOff)},
	{Name: "takeover-election", Needs: kinds(env.Wipe, env.Kill), Copies: true,
		Explain: "kill and wipe a primary nsqd, and kill the leader just before the failover; the failover completes after the election",
		script:  onOwner(takeoverElection)},
	{Name: "nsqd-rolling-restart", Needs: kinds(env.Stop), Copies: true,
		Explain: "restart all nsqds with --copies=2 one at a time, as in an upgrade; no failover occurs",
		script:  rollingNSQDs, kills: []damage{stopsNSQD}},
	{Name: "soup", Needs: soupFaults,
		Explain: "inject random faults into two members at once; the cluster recovers after both faults end",
		script:  soup, kills: []damage{killsQuorum}},
	{Name: "reconnect-storm", Stock: true, Clients: stormClients,
		Explain: "connect 5,000 simulated nsqds, about 1,000 at a time, then disconnect them all at once; no nsqd times out",
		script:  reconnect},
}

// soupFaults are the fault kinds from which the soup drill chooses.
var soupFaults = kinds(env.Kill, env.Stop, env.Pause, env.Isolate, env.Deaf, env.Mute)

func kinds(all ...env.Kind) []env.Kind { return all }

// stormClients is the number of simulated nsqds in reconnect-storm.
const stormClients = 5000

// filesBesides is the number of file descriptors reserved for the normal workload, the proxies and
// the logs. Each extra client needs one more.
const filesBesides = 2000

// Missing returns the reason why d cannot run, or "" if it can. kind returns the reason why a
// fault kind is unavailable, like env.Env.Missing.
func (d *Drill) Missing(kind func(env.Kind) string) string { return d.missing(kind, maxFiles()) }

func (d *Drill) missing(kind func(env.Kind) string, files uint64) string {
	for _, k := range d.Needs {
		if why := kind(k); why != "" {
			return why
		}
	}
	if need := uint64(d.Clients + filesBesides); d.Clients > 0 && files > 0 && files < need {
		return fmt.Sprintf("%d clients need about %d open files, but the limit is %d; raise it with: ulimit -n %d",
			d.Clients, need, files, need)
	}
	return ""
}

// rollsBack reports whether d rolls the registry back, which may remove registrations.
func (d *Drill) rollsBack() bool {
	return slices.ContainsFunc(d.Needs, func(k env.Kind) bool { return history.RollsBack(string(k)) })
}

// Named returns the drill with the given name, or nil if there is none.
func Named(name string) *Drill {
	if name == Custom.Name {
		return Custom
	}
	for _, d := range Catalogue {
		if d.Name == name {
			return d
		}
	}
	return nil
}

// Unknown returns the error for a name that is not in the catalogue. It suggests a similar name.
func Unknown(name string) error {
	names := []string{Custom.Name}
	for _, d := range Catalogue {
		names = append(names, d.Name)
	}
	if near := suggest.Nearest(name, names); near != "" {
		return fmt.Errorf("unknown drill %q; did you mean %s?", name, near)
	}
	return fmt.Errorf("unknown drill %q; to list the drills, run: nsqdrill list", name)
}

// onLeader returns a script that injects f into the leader for d.
func onLeader(f env.Fault, d time.Duration) func(*injector) {
	return func(inj *injector) { inj.injectFor(f, d, inj.leader()) }
}

func onFollower(f env.Fault, d time.Duration) func(*injector) {
	return func(inj *injector) { inj.injectFor(f, d, inj.follower()) }
}

func onAll(f env.Fault, d time.Duration) func(*injector) {
	return func(inj *injector) { inj.injectFor(f, d, inj.nodes()...) }
}

func onNSQD(f env.Fault, d time.Duration) func(*injector) {
	return func(inj *injector) { inj.injectFor(f, d, inj.nsqd()) }
}

func nsqdCrash(inj *injector) {
	x := inj.beginOnBacklog(env.Fault{Kind: env.Kill}, inj.nsqd())
	inj.hold(brief)
	inj.endAll(x)
}

// newTopics kills an nsqd and a follower while only some consumers of new topics have found them.
func newTopics(inj *injector) {
	nsqd, member := inj.nsqd(), inj.follower()
	hurry := inj.load.Slow() // as in beginOnBacklog, whose wait would delay the faults
	defer hurry()
	inj.do(func(ctx context.Context) error {
		return inj.load.ConsumeNewTopics(ctx, func() error {
			kill := env.Fault{Kind: env.Kill}
			faults := []*injectedFault{inj.begin(kill, nsqd), inj.begin(kill, member)}
			hurry()
			inj.hold(down)
			inj.endAll(faults...)
			return inj.err
		})
	})
}

// eachOf injects a fault of kind k into each named node in turn, pausing after each.
func (inj *injector) eachOf(names []string, k env.Kind, pause time.Duration) (all []*injectedFault) {
	for _, name := range names {
		all = append(all, inj.begin(env.Fault{Kind: k}, name))
		inj.hold(pause)
	}
	return all
}

func noQuorum(inj *injector) {
	all := inj.eachOf(inj.nodes(), env.Isolate, 0)
	inj.hold(long)
	inj.endAll(all...)
}

func (inj *injector) flap(node string) {
	for range 8 {
		x := inj.begin(env.Fault{Kind: env.Isolate}, node)
		inj.hold(500 * time.Millisecond)
		inj.end(x)
		inj.hold(500 * time.Millisecond)
	}
	inj.awaitRecovery()
}

func swizzle(inj *injector) {
	nodes := inj.nodes()
	inj.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	inj.endInRandomOrder(inj.eachOf(nodes, env.Isolate, time.Second), time.Second)
}

func coldStart(inj *injector) {
	inj.endInRandomOrder(inj.eachOf(inj.nodes(), env.Kill, 0), brief)
}

// endInRandomOrder ends the faults in random order, pausing after each, and waits until the cluster
// is healthy.
func (inj *injector) endInRandomOrder(all []*injectedFault, pause time.Duration) {
	inj.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, x := range all {
		inj.end(x)
		inj.hold(pause)
	}
	inj.awaitRecovery()
}

// rolling returns a script that injects and ends a fault of kind k on one member at a time,
// waiting for the cluster to recover in between.
func rolling(k env.Kind) func(*injector) {
	return func(inj *injector) {
		for _, name := range inj.nodes() {
			x := inj.begin(env.Fault{Kind: k}, name)
			inj.awaitNewLeader(x, electionTimeout)
			inj.endAll(x)
			inj.hold(pauseBetweenDrills)
		}
	}
}

func lostMajority(inj *injector) {
	leader, others := inj.leaderAndOthers()
	inj.injectFor(env.Fault{Kind: env.Recover}, brief, leader, others[0])
}

// wipedMajority leaves two of three members without the latest acknowledged writes: one was
// partitioned, and the other was wiped. They must not elect a leader. The old leader restarts
// only after they have had enough time to do so.
func wipedMajority(inj *injector) {
	leader, others := inj.leaderAndOthers()
	behind := inj.begin(env.Fault{Kind: env.Isolate}, others[0])
	inj.hold(brief)
	dead := inj.begin(env.Fault{Kind: env.Kill}, leader)
	empty := inj.begin(env.Fault{Kind: env.Wipe}, others[1])
	inj.end(behind)
	inj.end(empty)
	inj.hold(brief)
	inj.endAll(dead)
}

const (
	// stormWithin is the timeout for all nsqds of a storm to register. It only ends the wait
	// and is not a bound.
	stormWithin = time.Minute
	// stormTopics is the number of topics that each nsqd of a storm registers.
	stormTopics = 4
)

// reconnect connects stormClients simulated nsqds, keeps them briefly, and disconnects them
// all at once.
func reconnect(inj *injector) {
	inj.do(func(ctx context.Context) error {
		detail := fmt.Sprintf("%s with %d topics each", format.Count(stormClients, "nsqd"), stormTopics)
		x := inj.loadBegins("storm", strings.Join(inj.nodes(), ","), detail)
		ctx, cancel := context.WithTimeout(ctx, stormWithin)
		defer cancel()
		leave, err := inj.load.Storm(ctx, stormClients, stormTopics)
		defer leave()
		x.record.Verified = err == nil
		x.record.End = inj.rec.Now()
		inj.rec.Fault(x.record)
		if err == nil {
			inj.hold(brief)
		}
		inj.screen.ends(x.record)
		return err
	})
	inj.awaitRecovery()
}

// soup injects overlapping random faults into two members, and ends them one at a time.
func soup(inj *injector) {
	nodes := append(inj.nodes(), "") // padding; "" is never a valid target
	inj.rng.Shuffle(len(nodes)-1, func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	var both []*injectedFault
	for _, node := range nodes[:2] {
		both = append(both, inj.begin(env.Fault{Kind: soupFaults[inj.rng.IntN(len(soupFaults))]}, node))
		inj.sleepRandom()
	}
	inj.rng.Shuffle(len(both), func(i, j int) { both[i], both[j] = both[j], both[i] })
	inj.end(both[0])
	inj.sleepRandom()
	inj.endAll(both[1])
}

// sleepRandom sleeps for a random duration between down and brief.
func (inj *injector) sleepRandom() {
	inj.hold(down + time.Duration(inj.rng.Int64N(int64(brief-down))))
}
