package history

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"nsqraft/internal/admin/format"
)

const (
	// maxCalls is the maximum number of calls in the search of a whole topic. Search time grows
	// much faster than linearly with the length of the history.
	maxCalls = 20_000

	// maxAtOnce is the maximum number of concurrent calls in the search of a topic that has
	// only registrations. A call with unknown outcome counts as concurrent until the end, and
	// each concurrent call doubles the search space. For such a topic, the per-producer
	// searches check everything except that a lookup lists all producers as of the same moment.
	maxAtOnce = 24

	// maxPictures limits the number of Porcupine visualizations that are written, and
	// maxPictureCalls limits the calls in each.
	maxPictures     = 8
	maxPictureCalls = 4_000
)

// A task is one linearizability search, for a topic or for one producer in it.
type task struct {
	topic   *topic
	what    string
	file    string // name of its visualization, without the extension
	whole   bool
	sets    bool // each producer registers once, so checkRegistry covers an unfinished search
	model   porcupine.Model
	calls   []porcupine.Operation
	result  verdict
	info    porcupine.LinearizationInfo
	late    bool // the calls are linearizable only if a PENDING command was committed late
	starved bool // starvation explains the late commits
	took    time.Duration
}

// checkLinear checks that the writes and consistent lookups of each topic are linearizable. It
// checks each topic against the full model, and each producer against a model that tracks only
// whether it is listed.
func checkLinear(ctx context.Context, e *evidence) []*finding {
	whole := newFinding("linear/topic", true, "Writes and consistent lookups of each topic are linearizable.")
	each := newFinding("linear/producer", true, "Writes and consistent lookups are linearizable for each producer of each topic.")
	both := []*finding{whole, each}
	if !e.ours {
		for _, f := range both {
			f.untested = "upstream NSQ has no consistent reads"
		}
		return both
	}

	ctx, cancel := context.WithTimeout(ctx, e.limits.Total)
	defer cancel()
	tasks, wide, unsearched := e.linearTasks()
	e.searchAll(ctx, tasks)
	e.allowLateCommits(ctx, tasks)
	e.findStarvedCommits(ctx, tasks)
	wide = append(wide, e.verdicts(ctx, tasks, whole, each)...)

	if n := len(unsearched); n > 0 {
		whole.Evidence += fmt.Sprintf("; %s not checked for linearizability, for example: %s", numbered(n, "topic"), unsearched[0].tooWide)
	}
	for _, h := range unsearched {
		if h.onlyRegistrations() {
			continue // checkRegistry covers this topic
		}
		for _, f := range both {
			f.markInconclusive("a topic was not checked for linearizability, and no other invariant covers all its operations: %s",
				h.tooWide)
		}
	}
	if len(wide) > 0 {
		whole.Evidence += fmt.Sprintf("; %s checked only per producer, for example: %s", numbered(len(wide), "topic"), wide[0])
	}
	if each.seen == 0 && each.violations == 0 && each.doubt == "" {
		each.untested = "no producer registered the same topic more than once"
	}
	return both
}

// linearTasks returns the searches to run, and the topics that are too large to be searched as
// a whole. wide has a reason for each topic that is searched only per producer. unsearched are
// the topics that are too large even for that.
func (e *evidence) linearTasks() (tasks []*task, wide []string, unsearched []*linearHistory) {
	for _, t := range e.topics {
		if len(t.consistent) == 0 || len(t.ops) == 0 {
			continue
		}

		h := e.linearHistory(e.beforeRollback(t))
		single := len(h.producers.all) <= maxSessions && h.sessions <= maxSessions && len(h.model.tombstoneOf) <= maxTombstones
		switch {
		case !single:
			unsearched = append(unsearched, h)
		case h.tooWide != "":
			wide = append(wide, h.tooWide)
		case len(h.calls) > maxCalls:
			wide = append(wide, fmt.Sprintf("%s has %d calls, and the checker's limit is %d", t.name, len(h.calls), maxCalls))
		case h.onlyRegistrations() && atOnce(h.calls) > maxAtOnce:
			wide = append(wide, fmt.Sprintf("%s has only registrations, with %d concurrent calls, and the checker's limit is %d",
				t.name, atOnce(h.calls), maxAtOnce))
		default:
			tasks = append(tasks, &task{
				topic: t, what: "topic " + t.name, file: "topic-" + t.name,
				whole: true, sets: h.onlySets(), model: h.model.porcupine(), calls: h.calls,
			})
		}

		if !single {
			continue // checkRegistry covers producers that register once
		}
		for producer, name := range h.producers.all {
			if h.registersAgain(producer) {
				tasks = append(tasks, &task{
					topic: t, what: "producer " + name + " of topic " + t.name, file: "producer-" + name + "-" + t.name,
					model: h.model.heldModel(producer), calls: h.of(producer),
				})
			}
		}
	}
	return tasks, wide, unsearched
}

// registersAgain reports whether a producer registers more than once. checkRegistry checks the
// other producers equally well, at lower cost.
func (h *linearHistory) registersAgain(producer int) bool {
	times := 0
	for _, in := range h.steps {
		if in.kind == Register && !in.implied && h.model.producerOf[in.session] == producer {
			times++
		}
	}
	return times > 1
}

// onlyRegistrations reports whether only producers and their sessions change the topic.
func (h *linearHistory) onlyRegistrations() bool {
	return !slices.ContainsFunc(h.topic.ops, func(op *Op) bool {
		switch op.Kind {
		case CreateTopic, CreateChannel, DeleteTopic, DeleteChannel, Tombstone:
			return true
		}
		return false
	})
}

// onlySets reports whether the topic is just a set of producers that each register once.
// checkRegistry checks such a topic equally well, at lower cost and with any concurrency.
func (h *linearHistory) onlySets() bool {
	if !h.onlyRegistrations() {
		return false
	}
	for producer := range h.producers.all {
		if h.registersAgain(producer) {
			return false
		}
	}
	return true
}

// searchAll runs the searches, with one worker for each processor.
func (e *evidence) searchAll(ctx context.Context, tasks []*task) {
	workers := max(1, min(runtime.GOMAXPROCS(0), len(tasks)))
	memory := e.limits.Memory / int64(workers)
	todo := make(chan *task)
	var working sync.WaitGroup

	for range workers {
		working.Go(func() {
			for t := range todo {
				if ctx.Err() != nil {
					t.result = stopped
					continue
				}
				start := time.Now()
				t.result, t.info = search(ctx, t.model, t.calls, e.limits.Time, memory)
				t.took = time.Since(start)
				if t.result != notLinear {
					t.info = porcupine.LinearizationInfo{} // it may be large
				}
			}
		})
	}

	for _, t := range tasks {
		todo <- t
	}
	close(todo)
	working.Wait()
}

// allowLateCommits repeats the failed searches of topics with PENDING commands, without the
// deadline of those commands, and updates tasks with the results. The first search keeps the
// deadline because it makes the search much shorter.
func (e *evidence) allowLateCommits(ctx context.Context, tasks []*task) {
	lenient := *e
	lenient.lateCommits = true
	lenient.topics = nil
	failed := make(map[string]*task)
	for _, t := range tasks {
		if t.result != notLinear || !slices.ContainsFunc(t.topic.ops, func(op *Op) bool { return op.Pending }) {
			continue
		}
		failed[t.what] = t
		t.result = tooLong // stays if the topic is too large for a second search
		if !slices.Contains(lenient.topics, t.topic) {
			lenient.topics = append(lenient.topics, t.topic)
		}
	}

	again, _, _ := lenient.linearTasks()
	again = slices.DeleteFunc(again, func(t *task) bool { return failed[t.what] == nil })
	lenient.searchAll(ctx, again)

	for _, second := range again {
		if t := failed[second.what]; second.result == linear {
			t.result = notLinear
			t.late = true
		} else {
			*t = *second
		}
	}
}

// findStarvedCommits repeats the searches of the late tasks with each deadline extended by the
// starvation before it, and marks the tasks that are then linearizable.
func (e *evidence) findStarvedCommits(ctx context.Context, tasks []*task) {
	extended := *e
	extended.starvedCommits = true
	for _, t := range tasks {
		if !t.late || len(e.run.Contention) == 0 {
			continue
		}
		extended.topics = []*topic{t.topic}
		again, _, _ := extended.linearTasks()
		again = slices.DeleteFunc(again, func(other *task) bool { return other.what != t.what })
		extended.searchAll(ctx, again)
		t.starved = len(again) == 1 && again[0].result == linear
	}
}

// missCommits records the late task t in f. The search does not reveal which command was late, so a
// starved task counts once for each drill that extended a deadline.
func (e *evidence) missCommits(t *task, f *finding) {
	const format = "late commit: %s is linearizable only if a PENDING command was committed after its deadline"
	var drills []string
	for _, op := range t.topic.ops {
		by := e.committedBy(op)
		if !t.starved || !op.Pending || by == never {
			continue
		}
		if s := e.starvedChange(by, by); s != nil && !slices.Contains(drills, s.drill) {
			drills = append(drills, s.drill)
			f.miss(s, format, t.what)
		}
	}
	if len(drills) == 0 {
		f.miss(nil, format, t.what)
	}
}

// verdicts records the results of the searches in whole and each, and writes visualizations. It
// returns a reason for each topic that is left to other checkers.
func (e *evidence) verdicts(ctx context.Context, tasks []*task, whole, each *finding) (left []string) {
	var slowest *task
	var calls, unknown [2]int
	pictures := 0
	for _, t := range tasks {
		f, i := each, 1
		if t.whole {
			f, i = whole, 0
			if t.result == linear && (slowest == nil || t.took > slowest.took) {
				slowest = t
			}
		}
		calls[i] += len(t.calls)
		unknown[i] += unknowns(t.calls)

		switch {
		case t.sets && (t.result == tooLong || t.result == tooBig):
			left = append(left, fmt.Sprintf("%s, in which each producer registers once, has %d calls, "+
				"too many for the linearizability checker", t.what, len(t.calls)))
		case t.result == stopped && errors.Is(ctx.Err(), context.Canceled):
			f.markInconclusive("%s: not checked because nsqdrill was interrupted", t.what)
		case t.result == stopped:
			f.markInconclusive("%s: skipped because the total time limit for linearizability checks was reached", t.what)
		case t.result == tooLong:
			f.markInconclusive("%s: checking %d calls, %d with unknown outcome, exceeded the time limit of %v",
				t.what, len(t.calls), unknowns(t.calls), e.limits.Time)
		case t.result == tooBig:
			f.markInconclusive("%s: checking %d calls, %d with unknown outcome, exceeded the memory limit of %d MB",
				t.what, len(t.calls), unknowns(t.calls), e.limits.Memory>>20)
		case t.late:
			f.seen++
			e.missCommits(t, f)
		case t.result == notLinear:
			f.seen++
			e.shorten(ctx, t)
			f.violate("not linearizable: %s: %s", t.what, describeFailure(t.calls, t.info))
			pictures++
			if pictures <= maxPictures {
				e.draw(t, f)
			}
		default:
			f.seen++
		}
	}

	whole.setEvidence("%s, %d calls, %d with unknown outcome", numbered(whole.seen, "topic"), calls[0], unknown[0])
	each.setEvidence("%s, %d calls, %d with unknown outcome", numbered(each.seen, "producer"), calls[1], unknown[1])
	if slowest != nil {
		whole.Observed = fmt.Sprintf("slowest successful check: %s for %s", seconds(slowest.took), slowest.what)
		if e.limits.Dir != "" {
			slowest.result, slowest.info = search(ctx, slowest.model, slowest.calls, e.limits.Time, e.limits.Memory)
			if slowest.result != stopped {
				e.draw(slowest, whole)
			}
		}
	}
	return left
}

// atOnce returns the maximum number of concurrent calls.
func atOnce(calls []porcupine.Operation) int {
	var begun, over []int64
	for _, c := range calls {
		begun, over = append(begun, c.Call), append(over, c.Return)
	}
	slices.Sort(begun)
	slices.Sort(over)
	most, ended := 0, 0
	for i, t := range begun {
		for over[ended] < t {
			ended++
		}
		most = max(most, i+1-ended)
	}
	return most
}

func unknowns(calls []porcupine.Operation) (n int) {
	for _, c := range calls {
		if c.Return == int64(never) {
			n++
		}
	}
	return n
}

// shorten reduces a non-linearizable task to the shortest prefix of its calls that still fails.
func (e *evidence) shorten(ctx context.Context, t *task) {
	limit := min(e.limits.Time, 10*time.Second)
	few := shortest(ctx, t.model, t.calls, limit, e.limits.Memory)
	if result, info := search(ctx, t.model, few, limit, e.limits.Memory); result == notLinear {
		t.calls = few
		t.info = info
	}
}

// draw writes Porcupine's HTML visualization of a search, unless no directory is set or the
// search has too many calls.
func (e *evidence) draw(t *task, f *finding) {
	if e.limits.Dir == "" || len(t.calls) > maxPictureCalls {
		return
	}
	name := "porcupine-" + format.FileName(t.file) + ".html"
	page, err := os.Create(filepath.Join(e.limits.Dir, name))
	if err == nil {
		err = porcupine.Visualize(t.model, t.info, page)
		if cerr := page.Close(); err == nil {
			err = cerr
		}
	}
	if err != nil {
		f.Evidence += "; cannot write the visualization: " + err.Error()
		return
	}
	if f.Picture == "" {
		f.Picture = name
	}
}
