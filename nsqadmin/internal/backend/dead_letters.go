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
	Origin *wire.Origin // nil if unknown
}

// DeadLetters counts the selected dead letters on all nsqds, and lists up to limit of them. It requires
// the same permissions as Peek.
func (mr *messageReader) DeadLetters(r *http.Request, d clusterinfo.DeadLetters, limit int) (*DeadLetterList, error) {
	nodes, err := mr.queuedNodes(r, QueuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: d.Topic}})
	if err != nil {
		return nil, err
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
			for _, m := range messages {
				list.Messages = append(list.Messages, DeadLetter{newQueuedMessage(n.Address, m), m.Origin})
			}
			slices.SortFunc(list.Messages, func(a, b DeadLetter) int { return cmp.Or(a.Published.Compare(b.Published), cmp.Compare(a.ID, b.ID)) })
			list.Messages = list.Messages[:min(len(list.Messages), limit)]
		})
	}
	wg.Wait()
	slices.Sort(list.Warnings)
	return list, nil
}

func (mr *messageReader) readDeadLetters(ctx context.Context, n *clusterinfo.Node, d clusterinfo.DeadLetters, limit int) (clusterinfo.DeadLetterGroups, []wire.Message, error) {
	if n.Stale() {
		return nil, nil, errors.New("unreachable")
	}
	groups, err := mr.client.CountDeadLetters(ctx, n.Address, d)
	if err != nil {
		return nil, nil, err
	}
	messages, err := mr.client.ListDeadLetters(ctx, n.Address, d, int(min(int64(limit), groups.Total())), maxDeadLetterBody)
	return groups, messages, err
}

// A DeadLetterAction is the part of an Action that returns or deletes dead letters.
type DeadLetterAction struct {
	clusterinfo.DeadLetters
	Messages []string                     // each as "nsqd id"; nil: all that the filter selects
	Done     clusterinfo.DeadLetterGroups // set by Execute
}

var errUnfinished = errors.New("the time for one action is over; repeat it for the remaining messages, or use nsqctl")

// changeDeadLetters returns or deletes the action's dead letters on each nsqd concurrently.
func (x *executor) changeDeadLetters(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	holders, ids := x.holders(ctx, &Action{Topic: a.Topic}, v), make(map[string][]string)
	for _, m := range a.DeadLetters.Messages {
		nsqd, id, _ := strings.Cut(m, " ")
		ids[nsqd] = append(ids[nsqd], id)
	}
	nsqds := holders
	if len(ids) > 0 {
		nsqds = slices.Sorted(maps.Keys(ids))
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
		if len(ids) > 0 {
			change.Filter = wire.DeadLetterFilter{IDs: ids[nsqd]}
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
