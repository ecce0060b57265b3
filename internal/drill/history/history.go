package history

import (
	"strings"
	"time"
)

// A Kind is the type of a client operation.
type Kind string

const (
	Connect       Kind = "connect"    // an nsqd's connection: dial, magic, IDENTIFY
	Ping          Kind = "ping"       //
	Register      Kind = "register"   //
	Unregister    Kind = "unregister" //
	Disconnect    Kind = "disconnect" // the client closed the session; Unknown, unless the client observed the effect
	Vanish        Kind = "vanish"     // the client stopped sending without closing, so the member must time it out; Unknown
	Lost          Kind = "lost"       // the session ended unexpectedly; Error gives the cause
	CreateTopic   Kind = "create_topic"
	CreateChannel Kind = "create_channel" // also sent to nsqds: messages published afterwards must reach the channel
	DeleteTopic   Kind = "delete_topic"
	DeleteChannel Kind = "delete_channel"
	Tombstone     Kind = "tombstone"   // of Producer in Topic
	TimedWrite    Kind = "timed_write" // a repeated creation of one topic, which only measures write outages
	Lookup        Kind = "lookup"
	Publish       Kind = "publish"
	Receive       Kind = "receive" // Error, if set, describes how the body differs from the published one
	Finish        Kind = "finish"

	// Poll states that a consumer of Channel had looked up Topic before the topic existed, so all messages
	// of Node must reach it. It is Unknown if the consumer stopped before the channel was empty.
	Poll Kind = "poll"
)

// An Outcome is the result of a call as far as the client can know it.
type Outcome string

const (
	Done    Outcome = "ok"      // acknowledged; for a lookup: answered
	Refused Outcome = "refused" // had no effect, and never will
	Unknown Outcome = "unknown" // may have taken effect, or may take effect later
)

// An Op is one call of one client. Times are offsets from the start of the run, measured with a
// monotonic clock.
type Op struct {
	Kind    Kind          `json:"k"`
	Client  int           `json:"c"`           // a client makes one call at a time
	Node    string        `json:"n"`           // the daemon that was called, such as "n1" or "nsqd1"; for Receive and Finish, that of the publish
	Call    time.Duration `json:"t"`           //
	Dialed  time.Duration `json:"d,omitempty"` // for Connect: when the connection was established; 0: never, or unknown
	Return  time.Duration `json:"r"`           // when the response arrived or the call failed
	Outcome Outcome       `json:"o"`           //
	Error   string        `json:"e,omitempty"` // the reason if Outcome is not Done
	Status  int           `json:"s,omitempty"` // HTTP status; a mutation that received 404 counts as Done

	// Pending reports that the member accepted an nsqd's command without committing it.
	// The Outcome is Unknown: the command may commit at any later time, or never.
	Pending bool `json:"pending,omitempty"`

	Topic    string `json:"topic,omitempty"`
	Channel  string `json:"ch,omitempty"`
	Session  int64  `json:"ses,omitempty"` // number of the nsqd's connection; starts at 1 and is never reused
	Producer string `json:"p,omitempty"`   // broadcast address:tcp port

	Consistent bool    `json:"lin,omitempty"` // for Lookup: sent with ?consistent=true
	Answer     *Answer `json:"a,omitempty"`   // for a Lookup that received a response, including 404
	Message    string  `json:"msg,omitempty"` // for Publish, Receive and Finish: producer-counter
}

// accepted reports whether the call was answered with OK or PENDING.
func (op *Op) accepted() bool { return op.Outcome == Done || op.Pending }

// An Answer is the response to a lookup.
type Answer struct {
	Known       bool     `json:"known,omitempty"` // not 404
	Channels    []string `json:"ch,omitempty"`    // sorted
	Producers   []string `json:"p,omitempty"`     // broadcast address:tcp port, sorted
	Index       uint64   `json:"i,omitempty"`     // X-Nsq-Index; 0 for upstream NSQ
	StaleMS     int64    `json:"stale"`           // X-Nsq-Stale-Ms; -1: unknown, or upstream NSQ
	ContactMS   int64    `json:"contact"`         // X-Nsq-Last-Contact; -1: never, or upstream NSQ
	KnownLeader bool     `json:"led,omitempty"`   // X-Nsq-Known-Leader

	// Uncommitted reports that the answer carried X-Nsq-Uncommitted: the member merged its
	// overlay into the committed state of Index.
	Uncommitted bool `json:"uncommitted,omitempty"`
}

// A Sample is the status that a member reported in /cluster. Answered is false if the member
// did not respond.
type Sample struct {
	At        time.Duration `json:"t"`
	Node      string        `json:"n"`
	Answered  bool          `json:"up"`
	Role      string        `json:"role,omitempty"`
	Leader    string        `json:"leader,omitempty"`
	Term      uint64        `json:"term,omitempty"`
	Applied   uint64        `json:"applied,omitempty"`
	Committed uint64        `json:"commit,omitempty"`
	Hash      string        `json:"hash,omitempty"`
	Ready     bool          `json:"ready,omitempty"`
}

// A Contention records how other programs competed for the CPUs with nsqdrill and the processes
// that it started.
type Contention struct {
	From    time.Duration `json:"t0"`
	To      time.Duration `json:"t1"`
	Waited  time.Duration `json:"waited"`  // longest wait of one thread for a CPU; it may have begun before From
	Foreign time.Duration `json:"foreign"` // mean time per CPU that other programs and the hypervisor used
}

// NotWell is the prefix of a Fault's Note if nsqdrill waited for the cluster to recover from
// the fault and it did not. The prefix is stored in histories and must not change.
const NotWell = "not well "

// DisplayNote returns f.Note in the wording of verdicts and reports.
func (f *Fault) DisplayNote() string {
	if rest, ok := strings.CutPrefix(f.Note, NotWell); ok {
		return "unhealthy " + rest
	}
	return f.Note
}

// ConsistentLookupTerm marks a violation whose excerpt in the report shows consistent lookups.
const ConsistentLookupTerm = "consistent lookup"

// A Fault describes one injected fault and its timing.
type Fault struct {
	ID       int           `json:"id"`
	Drill    string        `json:"drill"`  // the drill it is part of
	Kind     string        `json:"kind"`   // an env.Kind
	Target   string        `json:"target"` // comma-separated node names
	Detail   string        `json:"detail,omitempty"`
	Begin    time.Duration `json:"t0"`       // just before the injection started
	Began    time.Duration `json:"t0done"`   // when the fault was in effect
	End      time.Duration `json:"t1"`       // just before it was undone; 0: never
	Healed   time.Duration `json:"t1done"`   // when the cluster was healthy again; 0: never
	Verified bool          `json:"verified"` // its effect was observed
	Note     string        `json:"note,omitempty"`
	// EndCommand is how long the user's end command ran after End. The fault ended at an unknown moment
	// of that time. It is 0 if nsqdrill itself ended the fault.
	EndCommand time.Duration `json:"end_command,omitempty"`
	// OldLeader and NewLeader name the leader before and after a fault that targeted the
	// leader.
	OldLeader string `json:"old_leader,omitempty"`
	NewLeader string `json:"new_leader,omitempty"`
	// Ended lists, comma-separated, the targets that exited because of a disk fault. Such exits
	// are allowed.
	Ended string `json:"ended,omitempty"`
	// Voters is the number of voters when nsqctl reported a healthy cluster after a member was
	// replaced. It is 0 if nsqctl never reported that.
	Voters int `json:"voters,omitempty"`
	// Unfinished is the size in bytes of the incomplete snapshot that a member without enough
	// disk space still had just before the fault ended.
	Unfinished int64 `json:"unfinished,omitempty"`
	// Held is the backlog of an nsqd just before a fault that loses its memory.
	Held []Held `json:"held,omitempty"`
	// KeptRunning names the nsqds that are known not to have restarted during a custom fault.
	KeptRunning []string `json:"kept_running,omitempty"`
	// LostData names the nsqds that are known to have another data directory after a custom fault.
	LostData []string `json:"lost_data,omitempty"`
	// Probes are the measurements that the drill made during the fault.
	Probes []Probe `json:"probes,omitempty"`
}

// Held is the backlog that an nsqd reported for a channel. It includes the messages of the channel's topic.
type Held struct {
	At       time.Duration `json:"t"` // when the nsqd was queried
	Node     string        `json:"n"`
	Topic    string        `json:"topic"`
	Channel  string        `json:"ch"`
	Messages int           `json:"count"` // queued in memory, in flight or deferred

	OnDisk int  `json:"on_disk,omitempty"` // the other messages
	Queued int  `json:"queued,omitempty"`  // the messages that wait for a consumer, in memory or on disk
	InSync bool `json:"in_sync,omitempty"` // a replica had all messages
}

// Targets returns the names in Target.
func (f *Fault) Targets() []string { return strings.Split(f.Target, ",") }

// Down reports whether f excuses node from responding at t, because the node was killed,
// stopped, paused, wiped or made unreachable for clients. This applies from the start of the
// fault until it has healed.
func (f *Fault) Down(node string, t time.Duration) bool {
	return f.takesDown(node) && f.lasts(t)
}

// takesDown reports whether f stops node or makes it unreachable for clients.
func (f *Fault) takesDown(node string) bool {
	return f.hits(node) && (takesDown[f.Kind] || among(f.Ended, node))
}

// kills reports whether f ended the process of node.
func (f *Fault) kills(node string) bool {
	return f.hits(node) && (diesWith[f.Kind] || among(f.Ended, node))
}

// hits reports whether node is a target of f.
func (f *Fault) hits(node string) bool {
	return among(f.Target, node)
}

// among reports whether name is in the comma-separated list names.
func among(names, name string) bool {
	for one := range strings.SplitSeq(names, ",") {
		if one == name {
			return true
		}
	}
	return false
}

// lasts reports whether f has started and not yet healed at t.
func (f *Fault) lasts(t time.Duration) bool {
	return f.Begin <= t && (f.Healed == 0 || t <= f.Healed)
}

// takesDown contains the fault kinds that stop a node or make it unreachable for clients.
var takesDown = map[string]bool{
	"kill": true, "stop": true, "pause": true, "throttle": true, "unreach": true, "torn_log": true, custom: true,
	"flip_bit": true, "wipe": true, "power_cut": true, "late_clock": true, "drain": true,
	"replace": true, "remove": true, "copy": true, "restore": true, "recover": true, "rebuild": true, "upgrade": true,
}

// A Run is the complete recorded history of one invocation of nsqdrill.
type Run struct {
	Header  Header
	Ops     []Op     // by Call
	Samples []Sample // by At
	Faults  []Fault  // by Begin

	Contention []Contention // by From; empty if it was not measured
}

// A Header describes the configuration and environment of a Run, and how it ended.
type Header struct {
	Schema    int               `json:"schema"` // 1
	ID        string            `json:"id"`
	Started   time.Time         `json:"started"` // the origin of all other times; set by the Recorder
	Length    time.Duration     `json:"length"`
	Seed      uint64            `json:"seed"`
	Profile   string            `json:"profile"` // "": drills were selected by name
	Command   string            `json:"command"` // the command that repeats the same plan
	Against   string            `json:"against"` // ours or stock
	Env       string            `json:"env"`
	Nodes     []string          `json:"nodes"`
	NSQDs     []string          `json:"nsqds"`
	Versions  map[string]string `json:"versions"`
	Machine   map[string]string `json:"machine"` // kernel, cores, fsync cost, load
	TimeScale float64           `json:"time_scale"`
	Skipped   map[string]string `json:"skipped"`          // the reason for each skipped drill
	Failed    []string          `json:"failed,omitempty"` // drills that did not complete, in order, as "leader-kill: reason"
	Quiet     time.Duration     `json:"quiet"`            // start of the final reads, after which no fault is active; 0: not reached
	Grace     time.Duration     `json:"grace"`            // --session-grace
	Inactive  time.Duration     `json:"inactive"`
	Tombstone time.Duration     `json:"tombstone"`
	Dropped   int64             `json:"dropped,omitempty"` // operations beyond the Recorder's limit; set by the Recorder

	// Ran is how often each drill was started. One run of a drill may have several episodes.
	Ran map[string]int `json:"ran,omitempty"`
	// Starts lists the drills in the order in which they ran.
	Starts []Start `json:"starts,omitempty"`

	// Runnable is the mean number of threads that ran or waited for one of the machine's Cores.
	// Both are 0 if unknown.
	Runnable float64 `json:"runnable,omitempty"`
	Cores    int     `json:"cores,omitempty"`

	// Fsync is the median time of an fsync in the directory Disk, which holds the members' data. Both
	// are zero unless the members are local processes.
	Fsync time.Duration `json:"fsync,omitempty"`
	Disk  string        `json:"disk,omitempty"`

	// Copies reports that message replication was required: an nsqd acknowledges a message only
	// after a replica has stored it.
	Copies bool `json:"copies,omitempty"`

	// Durability has the guarantee that each nsqd was configured for, by name. It is nil in older
	// histories, in which every guarantee is unknown.
	Durability map[string]Durability `json:"durability,omitzero"`

	// Backlog is what the nsqds still had to deliver after the final reads.
	Backlog []Backlog `json:"backlog,omitempty"`

	// Watched reports that the environment detects unexpected process exits. Exits lists them.
	Watched bool   `json:"watched,omitempty"`
	Exits   []Exit `json:"exits,omitempty"`

	// Ended is the reason why the run ended early or failed. The final reads may be missing.
	Ended       string `json:"ended,omitempty"`
	Interrupted bool   `json:"interrupted,omitempty"` // the user interrupted the run
}

// A Start is the beginning of a drill, which may prepare the cluster long before its first fault.
type Start struct {
	Drill string        `json:"drill"`
	At    time.Duration `json:"t"`
}

// An Exit is an unexpected exit of a process.
type Exit struct {
	At     time.Duration `json:"t"`
	Node   string        `json:"n"`             // name of the member or nsqd
	How    string        `json:"how"`           // such as "exit status 1"
	LogEnd string        `json:"log,omitempty"` // the last lines of its log
}
