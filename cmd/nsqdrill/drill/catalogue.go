package drill

import (
	"context"
	"fmt"
	"strings"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// A Drill is a script of faults with a name.
type Drill struct {
	Name    string
	Explain string     // a sentence: what is done, and what is expected
	Needs   []env.Kind // that the environment must be able to make
	Stock   bool       // it can be made against stock, which has no leader
	NSQD    bool       // it hits an nsqd, of which there must be one
	Copies  bool       // its nsqds have copies of their messages at each other
	Clients int        // that come at once
	script  func(b *breaker)
}

// how long faults last. A stock nsqd looks after its connections every 15 s, but what
// can go wrong in a failover has gone wrong in the first seconds.
const (
	down  = 2 * time.Second // of all nodes: longer than a write takes to be given up
	brief = 3 * time.Second
	long  = 8 * time.Second
)

// Catalogue is every drill, in the order in which the profiles standard and copies make them.
var Catalogue = []*Drill{
	{Name: "leader-kill", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 the leader; another leads at once, and no lookup on the others fails",
		script:  onLeader(env.Fault{Kind: env.Kill}, brief)},
	{Name: "leader-stop", Needs: kinds(env.Stop), Stock: true,
		Explain: "stop the leader with SIGTERM; it hands leadership over first, and writes hardly wait",
		script:  onLeader(env.Fault{Kind: env.Stop}, brief)},
	{Name: "follower-kill", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 a follower; only its own clients notice",
		script:  onFollower(env.Fault{Kind: env.Kill}, brief)},
	{Name: "leader-pause", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP the leader; another is elected, and the old one answers nothing stale when it goes on",
		script:  onLeader(env.Fault{Kind: env.Pause}, 5*time.Second)},
	{Name: "follower-pause", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP a follower; writes go on, and later it is up to date or says that it is stale",
		script:  onFollower(env.Fault{Kind: env.Pause}, 5*time.Second)},
	{Name: "pause-all", Needs: kinds(env.Pause), Stock: true,
		Explain: "SIGSTOP all members; after SIGCONT they go on, and no session has expired",
		script:  onAll(env.Fault{Kind: env.Pause}, brief)},
	{Name: "leader-isolated", Needs: kinds(env.Isolate),
		Explain: "cut the leader off from the other members; they elect another, and the old one refuses consistent reads",
		script:  onLeader(env.Fault{Kind: env.Isolate}, long)},
	{Name: "leader-deaf", Needs: kinds(env.Deaf),
		Explain: "the leader receives nothing from the others, but they hear it",
		script:  onLeader(env.Fault{Kind: env.Deaf}, long)},
	{Name: "leader-mute", Needs: kinds(env.Mute),
		Explain: "the others receive nothing from the leader, but it hears them",
		script:  onLeader(env.Fault{Kind: env.Mute}, long)},
	{Name: "follower-deaf", Needs: kinds(env.Deaf),
		Explain: "a follower receives nothing; it must not disturb the others by standing for election",
		script:  onFollower(env.Fault{Kind: env.Deaf}, long)},
	{Name: "bridge", Needs: kinds(env.Cut),
		Explain: "cut the leader and one follower off from each other; the third sees both",
		script:  bridge},
	{Name: "majority-split", Needs: kinds(env.Split),
		Explain: "cut the leader and a minority off from the majority",
		script:  onLeader(env.Fault{Kind: env.Split}, long)},
	{Name: "no-quorum", Needs: kinds(env.Isolate),
		Explain: "cut all members off from each other; lookups go on and say how old they are, writes wait",
		script:  noQuorum},
	{Name: "one-survivor", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 all members but one; it shows a new topic and a new, moved or killed nsqd within 2 s",
		script:  oneSurvivor(env.Kill, false)},
	{Name: "one-survivor-partitioned", Needs: kinds(env.Isolate, env.Kill), Stock: true, NSQD: true,
		Explain: "partition all members from each other; a member shows a new topic and a new, moved or killed nsqd within 2 s",
		script:  oneSurvivor(env.Isolate, false)},
	{Name: "one-survivor-restart", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 all members and restart one; it serves stale data within 12 s, and then shows each change within 2 s",
		script:  oneSurvivor(env.Kill, true)},
	{Name: "flapping-follower", Needs: kinds(env.Isolate),
		Explain: "the link of a follower comes and goes every half second",
		script:  func(b *breaker) { b.flap(b.follower()) }},
	{Name: "flapping-leader", Needs: kinds(env.Isolate),
		Explain: "the link of the leader comes and goes every half second",
		script:  func(b *breaker) { b.flap(b.leader()) }},
	{Name: "swizzle-clog", Needs: kinds(env.Isolate),
		Explain: "the links of all members fail one after the other, and come back in another order",
		script:  swizzle},
	{Name: "slow-link", Needs: kinds(env.Delay),
		Explain: "everything between members is 50 ms late, give or take 30 ms",
		script:  onAll(env.Fault{Kind: env.Delay, Amount: 50 * time.Millisecond, Jitter: 30 * time.Millisecond}, long)},
	{Name: "thin-link", Needs: kinds(env.Thin, env.Wipe),
		Explain: "a follower comes back with an empty disk and a link of 1 Mbit/s, and has 30,000 topics to fetch; nobody else notices",
		script:  backBehind(env.Fault{Kind: env.Thin, Rate: 1_000_000})},
	{Name: "far-node", Needs: kinds(env.Delay, env.Wipe),
		Explain: "a follower comes back with an empty disk, 250 ms away there and back, and has 30,000 topics to fetch; nobody else notices",
		script:  backBehind(env.Fault{Kind: env.Delay, Amount: 125 * time.Millisecond})},
	{Name: "lossy-link", Needs: kinds(env.Loss),
		Explain: "a third of the packets of the leader is lost",
		script:  onLeader(env.Fault{Kind: env.Loss, Percent: 30}, long)},
	{Name: "reordering-link", Needs: kinds(env.Reorder),
		Explain: "packets of the leader overtake each other",
		script:  onLeader(env.Fault{Kind: env.Reorder, Percent: 25, Amount: 20 * time.Millisecond}, long)},
	{Name: "rolling-restart", Needs: kinds(env.Stop), Stock: true,
		Explain: "stop and start the members one after the other, as an upgrade does; nothing fails on the others",
		script:  rolling(env.Stop)},
	{Name: "kill-all", Needs: kinds(env.Kill), Stock: true,
		Explain: "kill -9 all members at once and start them; nothing acknowledged is lost",
		script:  onAll(env.Fault{Kind: env.Kill}, down)},
	{Name: "cold-start", Needs: kinds(env.Kill),
		Explain: "kill -9 all members and start them one by one; the first says 503 or marks its answers, two can write",
		script:  coldStart},
	{Name: "wiped-node", Needs: kinds(env.Wipe), Stock: true,
		Explain: "a follower comes back under its old name with an empty disk; it does not vote before it has caught up",
		script:  onFollower(env.Fault{Kind: env.Wipe}, time.Second)},
	{Name: "wiped-majority", Needs: kinds(env.Kill, env.Wipe, env.Isolate),
		Explain: "the leader dies, one follower loses its disk, and the other lacks the last writes; the two must wait for the leader, who has them",
		script:  wipedMajority},
	{Name: "replace-all", Needs: kinds(env.Replace),
		Explain: "give one member after the other an empty disk, each as soon as nsqctl cluster wait allows it; there is always a majority",
		script:  replaceAll},
	{Name: "remove-node", Needs: kinds(env.Remove),
		Explain: "remove a running follower from the cluster; it tells its clients so, and joins anew later",
		script:  removeNode},
	{Name: "old-copies", Needs: kinds(env.Copy, env.Restore),
		Explain: "put back copies of all data folders that were made at different times, and start the newest last; no member answers another truth than the others, though one may refuse to run",
		script:  oldCopies},
	{Name: "lost-majority", Needs: kinds(env.Recover),
		Explain: "the leader and a follower lose their disks for good; the last member is recovered, goes on alone, and the others join it",
		script:  lostMajority},
	{Name: "rebuilt", Needs: kinds(env.Rebuild),
		Explain: "all members lose their disks; they form a new cluster, which gets the registry back from a backup",
		script:  onAll(env.Fault{Kind: env.Rebuild}, 0)},
	{Name: "rolling-upgrade", Needs: kinds(env.Upgrade),
		Explain: "stop one member of an older version after the other, and start it as today's; nothing fails on the others",
		script:  rolling(env.Upgrade)},
	{Name: "torn-log", Needs: kinds(env.TornLog),
		Explain: "tear off the end of a stopped follower's log; it notices, or fetches what is missing",
		script:  onFollower(env.Fault{Kind: env.TornLog}, time.Second)},
	{Name: "flipped-bit", Needs: kinds(env.FlipBit),
		Explain: "flip a bit in a stopped follower's log; it never answers differently from the others",
		script:  onFollower(env.Fault{Kind: env.FlipBit}, time.Second)},
	{Name: "disk-full", Needs: kinds(env.DiskFull),
		Explain: "fill the disk of the leader; another leads, and the member recovers once there is room",
		script:  onLeader(env.Fault{Kind: env.DiskFull}, long)},
	{Name: "snapshot-room", Needs: kinds(env.Cramped),
		Explain: "leave no room for a snapshot on the disk of the leader; it gives back what the attempt took, and registrations go on",
		script:  snapshotRoom},
	{Name: "slow-fsync", Needs: kinds(env.SlowFsync),
		Explain: "each fsync of the leader takes 100 ms longer",
		script:  onLeader(env.Fault{Kind: env.SlowFsync, Amount: 100 * time.Millisecond}, long)},
	{Name: "slow-disk", Needs: kinds(env.SlowFsync, env.Wipe),
		Explain: "a follower comes back with an empty disk on which an fsync takes 500 ms, and has 30,000 topics to fetch; nobody else notices",
		script:  backBehind(env.Fault{Kind: env.SlowFsync, Amount: 500 * time.Millisecond})},
	{Name: "disk-turns-slow", Needs: kinds(env.SlowFsync, env.Kill), Stock: true,
		Explain: "delay each fsync of a running follower by 150 ms, then kill -9 the leader; the others commit within 5 s",
		script:  slowElection(1, 150*time.Millisecond)},
	{Name: "disks-turn-slow", Needs: kinds(env.SlowFsync, env.Kill), Stock: true,
		Explain: "delay each fsync of two running followers by 80 ms, then kill -9 the leader; the others commit within 5 s",
		script:  slowElection(2, 80*time.Millisecond)},
	{Name: "disk-hang", Needs: kinds(env.DiskHang),
		Explain: "no write to the leader's disk returns; another leads",
		script:  onLeader(env.Fault{Kind: env.DiskHang}, long)},
	{Name: "disk-hang-follower", Needs: kinds(env.DiskHang),
		Explain: "no write to a follower's disk returns; the others do without it, and it catches up",
		script:  onFollower(env.Fault{Kind: env.DiskHang}, long)},
	{Name: "power-cut", Needs: kinds(env.PowerCut),
		Explain: "kill all members, and take from their disks what was not synced; nothing acknowledged is lost",
		script:  onAll(env.Fault{Kind: env.PowerCut}, down)},
	{Name: "clock-jump", Needs: kinds(env.ClockJump),
		Explain: "set the wall clock of the leader an hour ahead; nothing expires",
		script:  onLeader(env.Fault{Kind: env.ClockJump, Amount: time.Hour}, long)},
	{Name: "clock-back", Needs: kinds(env.ClockJump),
		Explain: "set the wall clock of the leader an hour back; nothing lives longer",
		script:  onLeader(env.Fault{Kind: env.ClockJump, Amount: -time.Hour}, long)},
	{Name: "deleted-topics", Needs: kinds(env.Kill, env.Stop), NSQD: true,
		Explain: "an nsqd deletes topics just after a follower was killed, and ends before that is back; every lookup forgets both for good",
		script:  deletedTopics},
	{Name: "late-clock", Needs: kinds(env.LateClock),
		Explain: "start one follower an hour behind and another an hour ahead, then set their clocks; tombstones hide for as long as they should, whichever member they are made through",
		script:  lateClock},
	{Name: "hung-lookupd", Needs: kinds(env.Unreach), Stock: true,
		Explain: "clients cannot reach a follower, though it is well; nsqds and consumers use the others",
		script:  onFollower(env.Fault{Kind: env.Unreach}, long)},
	{Name: "nsqd-crash", Needs: kinds(env.Kill), Stock: true, NSQD: true,
		Explain: "kill -9 an nsqd; every lookup forgets it at once, and the report says what it may have lost",
		script:  onNSQD(env.Fault{Kind: env.Kill}, brief)},
	{Name: "nsqd-stop", Needs: kinds(env.Stop), Stock: true, NSQD: true,
		Explain: "stop an nsqd with SIGTERM; it loses no message",
		script:  onNSQD(env.Fault{Kind: env.Stop}, brief)},
	{Name: "nsqd-drain", Needs: kinds(env.Drain), NSQD: true,
		Explain: "drain an nsqd whose consumers are slow, and kill it after 10 s, as Docker does; it loses no message",
		script:  drainCutShort},
	{Name: "poison-message", Stock: true, NSQD: true,
		Explain: "a consumer with RDY 1 always requeues one message; the backlog in memory and on disk is still delivered",
		script:  poisonMessage},
	{Name: "host-lost", Needs: kinds(env.Wipe), Copies: true,
		Explain: "kill -9 an nsqd with --copies=2 and empty its disk, while messages wait there; its keeper delivers them",
		script:  onOwner(hostLost)},
	{Name: "keeper-lost", Needs: kinds(env.Wipe), Copies: true,
		Explain: "lose the host that has an nsqd's copies, and once there are new ones the nsqd's own; nothing acknowledged is lost",
		script:  onOwner(keeperLost)},
	{Name: "owner-crash", Needs: kinds(env.Kill), Copies: true,
		Explain: "kill -9 an nsqd with --copies=2 and start it at once; what it had in memory is delivered all the same",
		script:  onOwner(ownerCrash)},
	{Name: "owner-back", Needs: kinds(env.Kill), Copies: true,
		Explain: "kill -9 an nsqd with --copies=2 and start it, with its data, when its keeper has taken over; it delivers only what that never had",
		script:  onOwner(ownerBack)},
	{Name: "owner-cut-off", Needs: kinds(env.CutOff), Copies: true,
		Explain: "cut an nsqd with --copies=2 off from its keeper and all nsqlookupds, but not from its clients, until the keeper delivers too; nothing is lost, and some comes twice",
		script:  onOwner(ownerCutOff)},
	{Name: "takeover-election", Needs: kinds(env.Wipe, env.Kill), Copies: true,
		Explain: "lose the host of an nsqd with --copies=2, and kill the leader when its keeper is about to take over; it does once there is another",
		script:  onOwner(takeoverElection)},
	{Name: "nsqd-rolling-restart", Needs: kinds(env.Stop), Copies: true,
		Explain: "stop and start all nsqds with --copies=2 one after the other, as an upgrade does; nobody takes over",
		script:  rollingNSQDs},
	{Name: "soup", Needs: ingredients,
		Explain: "two random faults hit two members at once; all is well again when both have ended",
		script:  soup},
	{Name: "reconnect-storm", Stock: true, Clients: stormClients,
		Explain: "5,000 nsqds connect as fast as they can, a thousand at a time, and leave at once; none waits so long that it gives up",
		script:  reconnect},
}

// ingredients are the faults of a soup.
var ingredients = kinds(env.Kill, env.Stop, env.Pause, env.Isolate, env.Deaf, env.Mute)

func kinds(all ...env.Kind) []env.Kind { return all }

// stormClients are the nsqds of a storm.
const stormClients = 5000

const (
	// A client takes a file for its connection, and two in the proxy before a node.
	filesOfClient = 3
	// filesBesides is what the rest of the load, proxies and logs take.
	filesBesides = 2000
)

// Missing says why d cannot be made here, "" if it can; kind says so of a kind of fault.
func (d *Drill) Missing(kind func(env.Kind) string) string { return d.missing(kind, maxFiles()) }

func (d *Drill) missing(kind func(env.Kind) string, files uint64) string {
	for _, k := range d.Needs {
		if why := kind(k); why != "" {
			return why
		}
	}
	if need := uint64(d.Clients*filesOfClient + filesBesides); d.Clients > 0 && files > 0 && files < need {
		return fmt.Sprintf("%d clients take about %d open files and nsqdrill may have %d: raise the limit, as with ulimit -n %d", d.Clients, need, files, need)
	}
	return ""
}

// Named returns the drill of that name, nil if there is none.
func Named(name string) *Drill {
	for _, d := range Catalogue {
		if d.Name == name {
			return d
		}
	}
	return nil
}

// onLeader makes f with the leader as its target, for d.
func onLeader(f env.Fault, d time.Duration) func(*breaker) {
	return func(b *breaker) { b.one(f, d, b.leader()) }
}

func onFollower(f env.Fault, d time.Duration) func(*breaker) {
	return func(b *breaker) { b.one(f, d, b.follower()) }
}

func onAll(f env.Fault, d time.Duration) func(*breaker) {
	return func(b *breaker) { b.one(f, d, b.nodes()...) }
}

func onNSQD(f env.Fault, d time.Duration) func(*breaker) {
	return func(b *breaker) { b.one(f, d, b.nsqd()) }
}

func bridge(b *breaker) {
	leader, others := b.sides()
	there := b.begin(env.Fault{Kind: env.Cut}, leader, others[0])
	back := b.begin(env.Fault{Kind: env.Cut}, others[0], leader)
	b.hold(long)
	b.endAll(there, back)
}

// eachOf begins a fault of each of names, one after the other.
func (b *breaker) eachOf(names []string, k env.Kind, pause time.Duration) (all []*broken) {
	for _, name := range names {
		all = append(all, b.begin(env.Fault{Kind: k}, name))
		b.hold(pause)
	}
	return all
}

func noQuorum(b *breaker) {
	all := b.eachOf(b.nodes(), env.Isolate, 0)
	b.hold(long)
	b.endAll(all...)
}

func (b *breaker) flap(node string) {
	for range 8 {
		x := b.begin(env.Fault{Kind: env.Isolate}, node)
		b.hold(500 * time.Millisecond)
		b.end(x)
		b.hold(500 * time.Millisecond)
	}
	b.healed()
}

func swizzle(b *breaker) {
	nodes := b.nodes()
	b.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	b.endByChance(b.eachOf(nodes, env.Isolate, time.Second), time.Second)
}

func coldStart(b *breaker) {
	b.endByChance(b.eachOf(b.nodes(), env.Kill, 0), brief)
}

// endByChance ends faults one after the other, in an order by chance.
func (b *breaker) endByChance(all []*broken, pause time.Duration) {
	b.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, x := range all {
		b.end(x)
		b.hold(pause)
	}
	b.healed()
}

// rolling does something to one node after the other, each when all is well again.
func rolling(k env.Kind) func(*breaker) {
	return func(b *breaker) {
		for _, name := range b.nodes() {
			x := b.begin(env.Fault{Kind: k}, name)
			b.succeeded(x, electWithin)
			b.endAll(x)
			b.hold(between)
		}
	}
}

func lostMajority(b *breaker) {
	leader, others := b.sides()
	b.one(env.Fault{Kind: env.Recover}, brief, leader, others[0])
}

// wipedMajority leaves two nodes of three that do not know what was acknowledged last:
// one was cut off, one is empty. The third, which leads, comes back when the two have
// had their time to elect one of themselves, which they must not.
func wipedMajority(b *breaker) {
	leader, others := b.sides()
	behind := b.begin(env.Fault{Kind: env.Isolate}, others[0])
	b.hold(brief)
	dead := b.begin(env.Fault{Kind: env.Kill}, leader)
	empty := b.begin(env.Fault{Kind: env.Wipe}, others[1])
	b.end(behind)
	b.end(empty)
	b.hold(brief)
	b.endAll(dead)
}

const (
	// stormWithin only ends the waiting for all to be registered, where they cannot be.
	stormWithin = time.Minute
	// stormTopics are those of each nsqd of a storm.
	stormTopics = 4
)

// reconnect makes a storm of nsqds, which stay for a moment and leave at once.
func reconnect(b *breaker) {
	b.do(func(ctx context.Context) error {
		x := b.loadBegins("storm", strings.Join(b.nodes(), ","), fmt.Sprintf("%d nsqds with %d topics each", stormClients, stormTopics))
		ctx, cancel := context.WithTimeout(ctx, stormWithin)
		defer cancel()
		leave, err := b.load.Storm(ctx, stormClients, stormTopics)
		defer leave()
		x.record.Verified = err == nil
		x.record.End = b.rec.Now()
		b.rec.Fault(x.record)
		if err == nil {
			b.hold(brief)
		}
		return err
	})
	b.healed()
}

// soup makes two faults at once, of two nodes, and ends them one after the other.
func soup(b *breaker) {
	nodes := append(b.nodes(), "") // whom nothing can hit
	b.rng.Shuffle(len(nodes)-1, func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	var both []*broken
	for _, node := range nodes[:2] {
		both = append(both, b.begin(env.Fault{Kind: ingredients[b.rng.IntN(len(ingredients))]}, node))
		b.someTime()
	}
	b.rng.Shuffle(len(both), func(i, j int) { both[i], both[j] = both[j], both[i] })
	b.end(both[0])
	b.someTime()
	b.endAll(both[1])
}

// someTime holds for down to brief, as chance has it.
func (b *breaker) someTime() {
	b.hold(down + time.Duration(b.rng.Int64N(int64(brief-down))))
}
