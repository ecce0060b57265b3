package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/hostops"
)

// A row is one line of the table. Empty fields do not apply.
type row struct {
	Group   string `json:"group"`
	What    string `json:"what"`
	Ours    string `json:"ours,omitempty"`
	Peer    string `json:"peer,omitempty"` // with the peer's name
	Ratio   string `json:"ratio,omitempty"`
	Goal    string `json:"goal,omitempty"`
	Verdict string `json:"verdict,omitempty"` // met, missed, not measured
	Note    string `json:"note,omitempty"`
	Load    string `json:"load,omitempty"` // load average when the row was added

	// For the benchmark page, which shows neither goals nor notes.
	CPURatio string `json:"cpu_ratio,omitempty"` // of the CPU time per message
	Failures string `json:"failures,omitempty"`  // requests that failed during a failover
	Worse    bool   `json:"worse,omitempty"`     // than the peer
	CPUWorse bool   `json:"cpu_worse,omitempty"` // in CPU time per message
	Cost     bool   `json:"cost,omitempty"`      // the peer does less work, so a worse result is the cost of that work
	Detail   bool   `json:"detail,omitempty"`    // omitted from the page

	// The results of a host failure, in seconds.
	PublishPause  float64 `json:"publish_pause,omitempty"`
	DeliveryDelay float64 `json:"delivery_delay,omitempty"`

	// The position of a workload's row in its table on the page. Figure also identifies a headline's row.
	Figure string `json:"figure,omitempty"`
	Column string `json:"column,omitempty"`
}

// worse reports whether a ratio is on the losing side of 1 by more than the usual variation between
// runs. smaller is true if the smaller number is the better one.
func worse(ratio float64, smaller bool) bool {
	if smaller {
		return ratio > notWorse
	}
	return ratio < 1/notWorse
}

// marked returns the text of one of the row's ratios, with a mark if it is worse.
func (r row) marked(ratio string, worse bool) string {
	if !worse {
		return ratio
	}
	mark := "**Worse**"
	if r.Cost {
		mark = "*Cost*"
	}
	return strings.Join(nonEmpty(mark, ratio), ": ")
}

// medianRatio returns the ratio without its range.
func (r row) medianRatio() string {
	median, _, _ := strings.Cut(r.Ratio, " ")
	return median
}

// notMeasured is the verdict of a row without a result.
const notMeasured = "not measured"

// verdict returns "met" or "missed".
func verdict(met bool) string {
	if met {
		return "met"
	}
	return "missed"
}

// A report gathers the rows of one run.
type report struct {
	Begun    time.Time `json:"begun"`
	Version  string    `json:"version"` // of nsqraft
	Machine  string    `json:"machine"`
	Sync     string    `json:"sync"`     // sync latency of the disk
	Load     []string  `json:"load"`     // load averages, sampled as rows are added
	Complete []string  `json:"complete"` // groups that ran to their end; single rows may have failed
	Rows     []row     `json:"rows"`

	Baseline string   `json:"baseline,omitempty"` // directory of the earlier release
	Changes  []change `json:"changes,omitempty"`
}

func newReport() *report { return &report{Begun: time.Now().UTC().Truncate(time.Second)} }

// readReport reads bench.json in dir.
func readReport(dir string) (*report, error) {
	path := filepath.Join(dir, "bench.json")
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the results; run make bench first: %w", err)
	}
	r := new(report)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

// forget removes the results of a group.
func (r *report) forget(group string) {
	r.Complete = slices.DeleteFunc(r.Complete, func(name string) bool { return name == group })
	r.Rows = slices.DeleteFunc(r.Rows, func(r row) bool { return r.Group == group })
	r.Changes = slices.DeleteFunc(r.Changes, func(c change) bool { return c.Group == group })
}

// releaseNumber finds nsqraft's version in the output of --version.
var releaseNumber = regexp.MustCompile(`\+raft\.(\S+)`)

// describe records the version of a daemon, the machine and the sync latency of the disk that holds dir.
func (r *report) describe(daemon, dir string) error {
	out, err := exec.Command(daemon, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", daemon, err)
	}
	if match := releaseNumber.FindSubmatch(out); match != nil {
		r.Version = string(match[1])
	}
	r.Machine = fmt.Sprintf("%d cores, %s/%s, %s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version())
	took, err := timeSyncs(dir, 200)
	if err != nil {
		return err
	}
	r.Sync = fmt.Sprintf("4 KiB written and synced: %s", took)
	return nil
}

// timeSyncs returns the durations of n synced 4 KiB writes in dir.
func timeSyncs(dir string, n int) (samples, error) { return hostops.TimeSyncs(dir, n) }

// add appends rows to the report and prints them to stderr.
func (r *report) add(rows ...row) {
	for _, row := range rows {
		row.Load = loadAverage()
		r.Rows = append(r.Rows, row)
		fmt.Fprintf(os.Stderr, "  %s: %s\n", row.What, strings.Join(nonEmpty(row.Ours, row.Peer, row.marked(row.Ratio, row.Worse), row.Goal, row.Verdict, row.Note), " | "))
	}
	r.Load = append(r.Load, loadAverage())
}

func nonEmpty(texts ...string) []string {
	return slices.DeleteFunc(texts, func(s string) bool { return s == "" })
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Benchmark results, %s\n\n", r.Begun.Format("2006-01-02 15:04 UTC"))
	fmt.Fprintf(&b, "%s. %s. Load average during the run: %s.\n\n", r.Machine, r.Sync, strings.Join(r.Load, " "))
	if len(r.Rows) > 0 {
		b.WriteString("A ratio is nsqraft's result divided by the comparison. It is the median of several rounds, followed by the range. The results beside it are those of that round. **Worse** marks a result that is more than 10 % behind a peer, and *Cost* one whose comparison does less work.\n\n")
		b.WriteString("| Case | nsqraft | Comparison | Ratio | Goal | Result | Note |\n|---|---|---|---|---|---|---|\n")
	}
	for _, row := range r.Rows {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n",
			row.What, row.Ours, row.Peer, row.marked(row.Ratio, row.Worse), row.Goal, row.Verdict, strings.ReplaceAll(row.Note, "\n", " "))
	}
	if len(r.Changes) > 0 {
		b.WriteString(r.baselineMarkdown())
	}
	return b.String()
}

// write replaces name.md and name.json in dir.
func (r *report) write(dir, name string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, name+".json"), append(data, '\n'), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name+".md"), []byte(r.markdown()), 0o644)
}

// samples are durations that were measured.
type samples []time.Duration

// quantile returns the q-quantile of s by the nearest-rank method, or 0 if s is empty.
func (s samples) quantile(q float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	return sorted[min(len(sorted)-1, max(0, int(q*float64(len(sorted))+0.999999)-1))]
}

// medianAndTail returns the p50 and the p99 in seconds.
func (s samples) medianAndTail() []float64 {
	return []float64{s.quantile(.5).Seconds(), s.quantile(.99).Seconds()}
}

func (s samples) String() string {
	return fmt.Sprintf("p50 %s, p99 %s, max %s", short(s.quantile(.5)), short(s.quantile(.99)), short(s.quantile(1)))
}

// short renders a duration with three digits.
func short(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d >= time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	case d >= 10*time.Millisecond:
		return fmt.Sprintf("%.0f ms", float64(d)/float64(time.Millisecond))
	case d >= time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	default:
		return fmt.Sprintf("%.0f µs", float64(d)/float64(time.Microsecond))
	}
}

// rates holds one measurement per run, usually in events per second.
type rates []float64

func (r rates) median() float64 {
	if len(r) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(r))
	if n := len(sorted); n%2 == 0 {
		return (sorted[n/2-1] + sorted[n/2]) / 2
	}
	return sorted[len(sorted)/2]
}

func (r rates) sum() (total float64) {
	for _, n := range r {
		total += n
	}
	return total
}

func (r rates) String() string {
	m := r.median()
	switch {
	case m >= 1_000_000:
		return fmt.Sprintf("%.2fM/s", m/1e6)
	case m >= 10_000:
		return fmt.Sprintf("%.1fk/s", m/1000)
	case m >= 100:
		return fmt.Sprintf("%.0f/s", m)
	default:
		return fmt.Sprintf("%.2f/s", m)
	}
}

// over returns the ratio of r to peer for each run. A peer with a single run counts for all.
func (r rates) over(peer rates) rates {
	var ratios rates
	for i := range r {
		ratios = append(ratios, r[i]/peer[min(i, len(peer)-1)])
	}
	return ratios
}

// A ratio compares two sides round by round.
type ratio struct {
	rounds rates // the ratio of each round
	middle int   // the round with the median ratio
}

// ratioOf divides ours by peer. If the number of rounds is even, the median round is the one of the two in the
// middle that is less favourable to ours. smaller states that the smaller result is the better one.
func ratioOf(ours, peer rates, smaller bool) ratio {
	rounds := ours.over(peer)
	middle := (len(rounds) - 1) / 2
	if smaller {
		middle = len(rounds) / 2
	}
	median := slices.Sorted(slices.Values(rounds))[middle]
	return ratio{rounds, slices.IndexFunc(rounds, func(r float64) bool { return cmp.Compare(r, median) == 0 })}
}

func (r ratio) median() float64 { return r.rounds[r.middle] }

// inMedianRound returns the result of one side in the median round. The sides' own medians can come from
// different rounds, so their quotient could contradict the ratio. A side with a single run counts for all rounds.
func (r ratio) inMedianRound(side rates) rates { return rates{side[min(r.middle, len(side)-1)]} }

// String renders the median and the range.
func (r ratio) String() string {
	digits := 2
	switch m := r.median(); {
	case m >= 20:
		digits = 0
	case m < .05:
		digits = 4
	}
	if len(r.rounds) == 1 {
		return fmt.Sprintf("%.*f", digits, r.median())
	}
	return fmt.Sprintf("%.*f (%.*f to %.*f)", digits, r.median(), digits, slices.Min(r.rounds), digits, slices.Max(r.rounds))
}

// count renders a non-negative number with thousands separators.
func count(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", count(n/1000), n%1000)
}

// perSecond returns the rate of n events in d.
func perSecond(n int, d time.Duration) float64 { return float64(n) / d.Seconds() }

// counted formats a number with its noun: "1 channel", "3 channels".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return count(n) + " " + noun + "s"
}
