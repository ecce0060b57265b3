package history

// A Status is the result of checking an invariant.
type Status string

const (
	Holds        Status = "holds"
	Violated     Status = "violated"     // an invariant failed for another reason than slowness
	Missed       Status = "missed"       // safe, but a performance or availability bound was exceeded
	Inconclusive Status = "inconclusive" // too few observations, a fault without effect, a checker that ran out of time or memory, a busy machine
	NotTested    Status = "not tested"
)

// A Claim is one invariant and the result of checking it.
type Claim struct {
	ID         string   `json:"id"`     // such as "registry/no-lost-registration"
	Title      string   `json:"title"`  // the invariant in plain English
	Safety     bool     `json:"safety"` // Violated means lost or wrong data; a change that is only late is Missed
	Bound      string   `json:"bound,omitempty"`
	Observed   string   `json:"observed,omitempty"`
	Stated     int      `json:"stated,omitempty"` // number of tolerated losses, which Observed describes
	Status     Status   `json:"status"`
	Evidence   string   `json:"evidence"`             // the observations that were checked, with counts
	Violations []string `json:"violations,omitempty"` // a sentence each, at most 20
	Took       float64  `json:"took_seconds"`
	Picture    string   `json:"picture,omitempty"` // file name of Porcupine's visualization

	// Narrow reports that a drill exceeded its time bound only once, by no more than the bound
	// itself and no more than 1 s. A scheduling delay can cause this.
	Narrow bool `json:"narrow,omitempty"`

	// Starved lists the drills in which the bound was missed because other programs held the CPUs.
	// Such misses alone make the invariant Inconclusive. The list is empty if it is also
	// Inconclusive for another reason.
	Starved []string `json:"starved,omitempty"`

	// Losses divides Stated by cause.
	Losses []Loss `json:"losses,omitempty"`

	// NoBacklog lists the drills that may have killed an nsqd, but tested no queued messages there.
	NoBacklog []string `json:"no_backlog,omitempty"`

	// Unlisted is the number of further violations that Violations omits.
	Unlisted int `json:"-"`
}
