package report

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"nsqraft/internal/drill/history"
)

// jsonName is the file name of the machine-readable report.
const jsonName = "report.json"

// schema is the version of report.json. Within a version, fields are only added.
const schema = 1

// JSON is report.json. Times are seconds since the beginning of the run, and durations
// are seconds, with fractions.
type JSON struct {
	Schema   int             `json:"schema"` // 1
	Verdict  Verdict         `json:"verdict"`
	Run      Conditions      `json:"run"`
	Claims   []history.Claim `json:"claims"`
	Drills   []Drill         `json:"drills"`   // by name
	Episodes []Episode       `json:"episodes"` // by start time
	Faults   []Fault         `json:"faults"`   // by start time
	Leaders  []Reign         `json:"leaders"`  // by start time
	Calls    []Calls         `json:"calls"`    // by node and class
	Missing  Missing         `json:"missing"`
	Baseline *JSON           `json:"baseline,omitempty"`     // the same drills against upstream NSQ
	Versus   []Result        `json:"versus_stock,omitempty"` // the comparison with Baseline
	Changes  []Change        `json:"changes,omitempty"`      // since the last run in the same directory
	Series   []SeriesRun     `json:"series,omitempty"`       // all runs of a repeated upgrade; the other fields describe the worst
}

// A Verdict is the overall result of a run.
type Verdict struct {
	ExitCode int    `json:"exit_code"` // 0, 1, 2, 3
	Outcome  string `json:"outcome"`   // holds, violated, missed, inconclusive
	Sentence string `json:"sentence"`
	Broken   string `json:"broken,omitempty"` // why the run did not finish normally
}

// Conditions describes the configuration and environment of the run.
type Conditions struct {
	ID        string            `json:"id"`
	Started   time.Time         `json:"started"`
	Length    float64           `json:"length"`
	Quiet     float64           `json:"quiet"` // when the final reads started
	Seed      uint64            `json:"seed"`
	Profile   string            `json:"profile"`
	Command   string            `json:"command"` // repeats the same plan
	Against   string            `json:"against"` // ours, stock
	Env       string            `json:"env"`
	Nodes     []string          `json:"nodes"`
	NSQDs     []string          `json:"nsqds"`
	Versions  map[string]string `json:"versions"`
	Machine   map[string]string `json:"machine"`
	Skipped   map[string]string `json:"skipped"` // the reason for each skipped drill
	TimeScale float64           `json:"time_scale"`
	Grace     float64           `json:"session_grace"`
	Inactive  float64           `json:"inactive_timeout"`
	Tombstone float64           `json:"tombstone_lifetime"`
	Dropped   int64             `json:"dropped"`                    // operations beyond the recording limit
	Runnable  float64           `json:"runnable_threads,omitempty"` // mean over the run, on the whole machine
}

// A Drill aggregates the effects of all episodes of one drill.
type Drill struct {
	Name           string  `json:"name"`
	Times          int     `json:"times"`
	WriteGap       Spread  `json:"write_gap"`
	NoLeader       Spread  `json:"no_leader"`      // over episodes with a period without a leader
	NewLeader      Spread  `json:"new_leader"`     // over episodes in which another member became leader
	Recovery       Spread  `json:"recovery"`       // over episodes in which writes had stopped
	Healing        Spread  `json:"healing"`        // from the end of the fault until the cluster was healthy
	LeaderChanges  int     `json:"leader_changes"` // maximum in one episode
	Writes         int     `json:"writes"`
	WritesFailed   int     `json:"writes_failed"`
	Lookups        int     `json:"lookups"`
	LookupsFailed  int     `json:"lookups_failed"`
	LookupGap      float64 `json:"lookup_gap"`      // longest
	LookupsLacking int     `json:"lookups_lacking"` // lookups that omitted a live nsqd
	LookupsEmpty   int     `json:"lookups_empty"`   // those among them that listed no nsqd
	LackingFor     float64 `json:"lacking_for"`     // longest
	StaleLookups   int     `json:"stale_lookups"`
	SessionsLost   int     `json:"sessions_lost"`
}

// A Spread summarizes a set of durations, in seconds. It is zero for an empty set.
type Spread struct {
	Count int     `json:"count"`
	P50   float64 `json:"p50"`
	P99   float64 `json:"p99"`
	Max   float64 `json:"max"`
}

// An Episode is a group of overlapping faults of one drill, with their effects on clients of
// the surviving members. These are the members that none of the faults targeted, or all members
// if all were targeted.
type Episode struct {
	Fault          int     `json:"fault"`  // ID of the first
	Faults         []int   `json:"faults"` // all IDs
	Drill          string  `json:"drill"`
	Kind           string  `json:"kind"`   // of the first fault
	Target         string  `json:"target"` // of all faults, comma-separated
	Begin          float64 `json:"begin"`
	End            float64 `json:"end"`    // 0: never
	Healed         float64 `json:"healed"` // 0: never
	Verified       bool    `json:"verified"`
	Note           string  `json:"note,omitempty"`
	OldLeader      string  `json:"old_leader,omitempty"`
	NewLeaderName  string  `json:"new_leader_name,omitempty"`
	Detected       float64 `json:"detected"`   // until a survivor stopped following the old leader; 0: never, or the leader was not a target
	NoLeader       float64 `json:"no_leader"`  // longest time in which no member reported being leader
	NewLeader      float64 `json:"new_leader"` // from the start until another member became leader; 0: none did
	LeaderChanges  int     `json:"leader_changes"`
	Writes         int     `json:"writes"`
	WritesFailed   int     `json:"writes_failed"` // refused, or of unknown outcome
	WriteGap       float64 `json:"write_gap"`     // longest time with a write in progress and none acknowledged
	Recovery       float64 `json:"recovery"`      // from the end until the first acknowledged write; 0: writes had not stopped
	Lookups        int     `json:"lookups"`
	LookupsFailed  int     `json:"lookups_failed"`
	LookupGap      float64 `json:"lookup_gap"`
	LookupsLacking int     `json:"lookups_lacking"` // omitted a live nsqd on a member that was up; counted until the next episode
	LookupsEmpty   int     `json:"lookups_empty"`   // those among them that listed no nsqd
	LackingFor     float64 `json:"lacking_for"`     // longest time for which all lookups of a topic on one member omitted one
	StaleLookups   int     `json:"stale_lookups"`   // reported an age of 1 s or more, or an unknown age
	SessionsLost   int     `json:"sessions_lost"`
}

// A Fault is one injected fault.
type Fault struct {
	ID       int     `json:"id"`
	Drill    string  `json:"drill"`
	Kind     string  `json:"kind"`
	Target   string  `json:"target"`
	Detail   string  `json:"detail,omitempty"`
	Begin    float64 `json:"begin"`
	Began    float64 `json:"began"`
	End      float64 `json:"end"`    // 0: never
	Healed   float64 `json:"healed"` // 0: never
	Verified bool    `json:"verified"`
	Note     string  `json:"note,omitempty"`
}

// Missing counts the default lookups, on members that were up, that omitted a live nsqd that
// had been registered for at least a second and had not left.
type Missing struct {
	Lookups int     `json:"lookups"`
	Empty   int     `json:"empty"`   // those among them that listed no nsqd
	Longest float64 `json:"longest"` // longest time for which all lookups of a topic on one member omitted one

	// AfterRollback counts those of Lookups that belong to a drill that rolled the registry back.
	// The restored data may lack an nsqd until it reconnects, so they violate no invariant.
	AfterRollback int `json:"after_rollback,omitempty"`
}

// A Reign is a period in which a member reported being the leader.
type Reign struct {
	Node string  `json:"node"`
	Term uint64  `json:"term"`
	From float64 `json:"from"`
	To   float64 `json:"to"`
}

// Calls summarizes the calls of one class to one node.
type Calls struct {
	Node      string `json:"node"`
	Class     string `json:"class"` // such as lookup, register or publish
	Count     int    `json:"count"`
	OK        int    `json:"ok"`
	Refused   int    `json:"refused"`
	Unknown   int    `json:"unknown"`
	Reachable int    `json:"failed_though_up"` // failed although no fault had taken the node down
	Took      Spread `json:"took"`             // latency of the successful calls
}

// A Change is an invariant's status, or a drill's longest write outage, that differs from the
// previous run.
type Change struct {
	Subject string `json:"subject"` // ID of the claim, or name of the drill
	Before  string `json:"before"`
	After   string `json:"after"`
	Worse   bool   `json:"worse"`
}

// ReadPrevious reads the report.json of an earlier run in dir. The result is used only for
// comparison, so it returns nil rather than an error if the file is missing or this version
// cannot read it.
func ReadPrevious(dir string) *JSON {
	content, err := os.ReadFile(filepath.Join(dir, jsonName))
	if err != nil {
		return nil
	}
	var j JSON
	if json.Unmarshal(content, &j) != nil || j.Schema != schema {
		return nil
	}
	return &j
}

func (r *Report) json() ([]byte, error) {
	content, err := json.MarshalIndent(r.document(), "", " ")
	return append(content, '\n'), err
}
