package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

const (
	// deadLetterSearchTime limits the time for counting and listing the dead letters of a page.
	deadLetterSearchTime = 20 * time.Second
	// maxDeadLetterReads limits the nsqds that one page reads concurrently, and so its memory.
	maxDeadLetterReads = 8
	// maxDeadLetterBody is the number of bytes of a body that the list shows.
	maxDeadLetterBody = 4 << 10
)

// A DeadLetterList is the result of Backend.DeadLetters.
type DeadLetterList struct {
	Groups   clusterinfo.DeadLetterGroups // all selected messages
	Messages []DeadLetter                 // the oldest of them
	Warnings []string                     // reasons why messages are missing

	Scope           *clusterinfo.DeadLetterScope // of Groups
	ConsumerWarning string                       // see clusterinfo.DeadLetterPlan
	Overflows       clusterinfo.Overflows        // if Groups return to their sources
}

// A DeadLetter is a message of a dead-letter topic.
type DeadLetter struct {
	*QueuedMessage
	Origin  *wire.Origin // nil if unknown
	Channel string       // the channel that holds it; "" for the topic's own queue
}

// A DeadLetterSelection selects dead letters by a filter, or one by one.
type DeadLetterSelection struct {
	clusterinfo.DeadLetterQuery
	Messages []string // each as "nsqd id"; if there are any, they replace the filter
	Change   bool     // the user is about to change them; see clusterinfo.RequiringAdmin
}

// byNSQD returns the selection on each nsqd that is named in Messages. IDs are unique only within a topic
// of one nsqd, so they must match neither on other nsqds nor as original IDs.
func (s DeadLetterSelection) byNSQD() map[string]clusterinfo.DeadLetterQuery {
	selections := make(map[string]clusterinfo.DeadLetterQuery)
	for _, m := range s.Messages {
		nsqd, id, _ := strings.Cut(m, " ")
		d := s.DeadLetterQuery
		d.Filter = wire.DeadLetterFilter{IDs: append(selections[nsqd].Filter.IDs, id), OwnIDs: true}
		selections[nsqd] = d
	}
	return selections
}

// plan returns the plan for s. If s has Messages, the holders are the nsqds that those name.
func (s DeadLetterSelection) plan(v *clusterinfo.View) (*clusterinfo.DeadLetterPlan, error) {
	plan, err := v.PlanDeadLetters(s.DeadLetterQuery)
	if err != nil || len(s.Messages) == 0 {
		return plan, err
	}
	var named []clusterinfo.DeadLetterHolder
	for _, nsqd := range slices.Sorted(maps.Keys(s.byNSQD())) {
		unknown := &clusterinfo.DeadLetterHolder{Node: &clusterinfo.Node{Address: nsqd}, Err: errTopicNotOnNSQD}
		named = append(named, *cmp.Or(plan.Holder(nsqd), unknown))
	}
	plan.Holders = named
	return plan, nil
}

// DeadLetters counts the selected dead letters on all nsqds, and lists up to limit of them. It requires
// the same permissions as Peek.
func (mr *messageReader) DeadLetters(r *http.Request, s DeadLetterSelection, limit int) (*DeadLetterList, error) {
	_, err := mr.queuedNodes(r, QueuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: s.Topic}})
	if err != nil {
		return nil, err
	}

	named := s.byNSQD()
	for _, d := range named {
		if d.Filter.Validate() != nil {
			return nil, ErrInvalidFilter
		}
	}

	plan, err := s.plan(mr.monitor.View())
	if err != nil {
		return &DeadLetterList{Warnings: []string{err.Error()}}, nil
	}

	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), deadLetterSearchTime)
	defer cancel()

	list := &DeadLetterList{ConsumerWarning: plan.ConsumerWarning, Overflows: make(clusterinfo.Overflows)}
	if plan.Omitted != "" {
		list.Warnings = append(list.Warnings, plan.Omitted)
	}

	var mu sync.Mutex // guards list
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxDeadLetterReads)
	for i := range plan.Holders {
		h := &plan.Holders[i]
		d := plan.DeadLetters
		if len(named) > 0 {
			d.Filter = named[h.Node.Address].Filter
		}

		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			messages, err := mr.readDeadLetters(ctx, h, d, limit)
			if s.Change {
				err = clusterinfo.RequiringAdmin(err)
			}

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				list.Warnings = append(list.Warnings, "nsqd "+h.Node.Address+": "+clusterinfo.Cause(withRemedy(err)))
			}
			list.Groups = list.Groups.Add(h.Groups)
			plan.AddOverflows(list.Overflows, h, h.Groups, h.Groups.Total(), nil)
			list.Messages = append(list.Messages, messages...)
			slices.SortFunc(list.Messages, func(a, b DeadLetter) int {
				return cmp.Or(a.Published.Compare(b.Published), cmp.Compare(a.ID, b.ID))
			})
			list.Messages = list.Messages[:min(len(list.Messages), limit)]
		})
	}
	wg.Wait()

	slices.Sort(list.Warnings)
	list.Scope = plan.Scope()
	return list, nil
}

// readDeadLetters sets the Groups or the error of h, and returns up to limit of its messages.
func (mr *messageReader) readDeadLetters(
	ctx context.Context, h *clusterinfo.DeadLetterHolder, d clusterinfo.DeadLetters, limit int,
) (letters []DeadLetter, err error) {
	if h.Err == nil {
		h.Groups, h.Err = mr.client.CountDeadLetters(ctx, h.Node.Address, d)
	}
	if h.Err != nil {
		return nil, h.Err
	}
	limit = int(min(int64(limit), h.Groups.Total()))
	for _, queue := range slices.Backward(d.Queues) { // a channel has older messages than its topic
		one := clusterinfo.DeadLetters{Topic: d.Topic, Queues: []string{queue}, Filter: d.Filter}
		messages, listErr := mr.client.ListDeadLetters(ctx, h.Node.Address, one, limit-len(letters), maxDeadLetterBody)
		for _, m := range messages {
			letters = append(letters, DeadLetter{newQueuedMessage(h.Node.Address, m), m.Origin, queue})
		}
		err = cmp.Or(err, listErr)
	}
	return letters, err
}

// A DeadLetterAction is the part of an Action that returns or deletes dead letters.
type DeadLetterAction struct {
	DeadLetterSelection
	Confirmed *clusterinfo.DeadLetterScope // nil: only the selection limits the action
	Done      clusterinfo.DeadLetterGroups // set by Execute
}

var errUnfinished = errors.New("the time for one action is over; repeat it for the remaining messages, or use nsqctl")

// changeDeadLetters plans the action for the current state of the nsqds, and returns or deletes its dead
// letters on each concurrently.
func (x *executor) changeDeadLetters(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	confirmed := a.DeadLetters.Confirmed
	named := a.DeadLetters.byNSQD()
	// The policies of all topics decide whether this one holds live messages.
	plan, err := a.DeadLetters.plan(x.client.Reread(ctx, v, "", x.requestTimeout))
	if err == nil && confirmed != nil {
		err = plan.CheckScope(confirmed)
	}
	if err != nil {
		return []clusterinfo.Result{{Address: "all", Kind: "nsqd", Err: err}}
	}

	results := make([]clusterinfo.Result, len(plan.Holders))
	var mu sync.Mutex // guards a.DeadLetters.Done
	var wg sync.WaitGroup
	for i, h := range plan.Holders {
		nsqd := h.Node.Address
		limit := int64(math.MaxInt64)
		change := clusterinfo.DeadLetterChange{DeadLetters: plan.DeadLetters, Delete: a.Name == "delete_dead_letters"}
		if len(named) > 0 {
			change.Filter = named[nsqd].Filter
		}
		if confirmed != nil {
			change.Filter, limit = confirmed.Limit(nsqd, change.Filter)
		}

		wg.Go(func() {
			results[i] = timed(nsqd, "nsqd", func() error {
				if err := cmp.Or(h.Err, change.Filter.Validate()); err != nil {
					return err
				}
				err := x.client.ChangeDeadLetters(ctx, nsqd, change, limit, func(done clusterinfo.DeadLetterGroups) {
					mu.Lock()
					defer mu.Unlock()
					a.DeadLetters.Done = a.DeadLetters.Done.Add(done)
				})
				if ctx.Err() != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, clusterinfo.ErrUnknownOutcome) {
					return errUnfinished
				}
				return err
			})[0]
		})
	}
	wg.Wait()
	return results
}
