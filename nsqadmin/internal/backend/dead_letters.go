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
}

// A DeadLetter is a message of a dead-letter topic.
type DeadLetter struct {
	*QueuedMessage
	Origin  *wire.Origin // nil if unknown
	Channel string       // the channel that holds it; "" for the topic's own queue
}

// A DeadLetterSelection selects dead letters by a filter, or one by one.
type DeadLetterSelection struct {
	clusterinfo.DeadLetters
	Messages []string // each as "nsqd id"; if there are any, they replace the filter
}

// byNSQD returns the selection on each nsqd that is named in Messages. IDs are unique only within a topic
// of one nsqd, so they must match neither on other nsqds nor as original IDs.
func (s DeadLetterSelection) byNSQD() map[string]clusterinfo.DeadLetters {
	selections := make(map[string]clusterinfo.DeadLetters)
	for _, m := range s.Messages {
		nsqd, id, _ := strings.Cut(m, " ")
		d := s.DeadLetters
		d.Filter = wire.DeadLetterFilter{IDs: append(selections[nsqd].Filter.IDs, id), OwnIDs: true}
		selections[nsqd] = d
	}
	return selections
}

// DeadLetters counts the selected dead letters on all nsqds, and lists up to limit of them. It requires
// the same permissions as Peek.
func (mr *messageReader) DeadLetters(r *http.Request, s DeadLetterSelection, limit int) (*DeadLetterList, error) {
	nodes, err := mr.queuedNodes(r, QueuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: s.Topic}})
	if err != nil {
		return nil, err
	}
	named := s.byNSQD()
	for _, d := range named {
		if d.Filter.Validate() != nil {
			return nil, ErrInvalidFilter
		}
	}
	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(r.Context(), deadLetterSearchTime)
	defer cancel()
	list := new(DeadLetterList)
	var mu sync.Mutex // guards list
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxDeadLetterReads)
	for _, n := range nodes {
		d, ok := named[n.Address]
		if len(named) == 0 {
			d = s.DeadLetters
		} else if !ok {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			groups, messages, err := mr.readDeadLetters(ctx, n, d, limit)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				list.Warnings = append(list.Warnings, "nsqd "+n.Address+": "+clusterinfo.Cause(err))
			}
			list.Groups = list.Groups.Add(groups)
			list.Messages = append(list.Messages, messages...)
			slices.SortFunc(list.Messages, func(a, b DeadLetter) int { return cmp.Or(a.Published.Compare(b.Published), cmp.Compare(a.ID, b.ID)) })
			list.Messages = list.Messages[:min(len(list.Messages), limit)]
		})
	}
	wg.Wait()
	slices.Sort(list.Warnings)
	return list, nil
}

func (mr *messageReader) readDeadLetters(ctx context.Context, n *clusterinfo.Node, d clusterinfo.DeadLetters, limit int) (clusterinfo.DeadLetterGroups, []DeadLetter, error) {
	if n.Stale() {
		return nil, nil, errors.New("unreachable")
	}
	groups, err := mr.client.CountDeadLetters(ctx, n.Address, d)
	if err != nil {
		return nil, nil, err
	}
	limit = int(min(int64(limit), groups.Total()))
	var letters []DeadLetter
	for _, queue := range slices.Backward(d.Queues) { // a channel has older messages than its topic
		one := clusterinfo.DeadLetters{Topic: d.Topic, Queues: []string{queue}, Filter: d.Filter}
		messages, listErr := mr.client.ListDeadLetters(ctx, n.Address, one, limit-len(letters), maxDeadLetterBody)
		for _, m := range messages {
			letters = append(letters, DeadLetter{newQueuedMessage(n.Address, m), m.Origin, queue})
		}
		err = cmp.Or(err, listErr)
	}
	return groups, letters, err
}

// A DeadLetterAction is the part of an Action that returns or deletes dead letters.
type DeadLetterAction struct {
	DeadLetterSelection
	Done clusterinfo.DeadLetterGroups // set by Execute
}

var errUnfinished = errors.New("the time for one action is over; repeat it for the remaining messages, or use nsqctl")

// changeDeadLetters returns or deletes the action's dead letters on each nsqd concurrently.
func (x *executor) changeDeadLetters(ctx context.Context, a *Action, _ *clusterinfo.View) []clusterinfo.Result {
	holders, named := x.holders(ctx, a.Topic, ""), a.DeadLetters.byNSQD()
	nsqds := holders
	if len(named) > 0 {
		nsqds = slices.Sorted(maps.Keys(named))
	}
	results := make([]clusterinfo.Result, len(nsqds))
	var mu sync.Mutex // guards a.DeadLetters.Done
	var wg sync.WaitGroup
	for i, nsqd := range nsqds {
		if !slices.Contains(holders, nsqd) {
			results[i] = clusterinfo.Result{Address: nsqd, Kind: "nsqd", Err: errTopicNotOnNSQD}
			continue
		}
		change := clusterinfo.DeadLetterChange{DeadLetters: a.DeadLetters.DeadLetters, Delete: a.Name == "delete_dead_letters"}
		if len(named) > 0 {
			change.DeadLetters = named[nsqd]
		}
		wg.Go(func() {
			results[i] = timed(nsqd, "nsqd", func() error {
				if err := change.Filter.Validate(); err != nil {
					return err
				}
				err := x.client.ChangeDeadLetters(ctx, nsqd, change, math.MaxInt64, func(done clusterinfo.DeadLetterGroups) {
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
