package nsqd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/lineage"
	"nsqraft/nsqd/internal/lookup"
)

// A standing classifies the copy of a disconnected primary.
type standing int

const (
	copyRegistered standing = iota // the registry decides whether this replica delivers it
	copyReplaced                   // it is redundant and can be deleted
	copyUnreplaced                 // the primary is gone, and the registered replica may lack some of it
	copyDisowned                   // the primary runs, but may have lost some of it
)

// lineageTimeout bounds one LINEAGE request.
const lineageTimeout = 3 * time.Second

var errNotReplaced = errors.New("the copy is kept until its primary has completed a newer one. If the primary is permanently lost, run nsqctl nsqd takeover with its address")

// standingOf classifies the copy k, given its registry record. After an error the copy must be
// neither deleted nor delivered.
func (s *Server) standingOf(k cluster.Kept, last cluster.Copy) (standing, error) {
	if last.Keeper == s.httpAddress() {
		return copyRegistered, nil
	}
	spans, err := s.keeper.Spans(k.ID)
	if err != nil {
		return 0, err
	}
	if len(spans) == 0 {
		return s.standingWithoutSpans(k, last)
	}
	known, err := s.askLineage(last, spans)
	switch {
	case err != nil:
		return 0, err
	case known.Replaced.Covers(spans):
		return copyReplaced, nil
	case last.Keeper == last.NSQD && !primaryGone(last) && !known.Primary: // it runs with --copies=1 now
		return copyReplaced, nil
	case known.Primary && !known.History.Covers(spans):
		return copyDisowned, nil
	case slices.Contains(s.keeper.Names(k.ID), last.Keeper):
		return copyRegistered, nil
	case known.Primary || last.Owner == cluster.OwnerThere:
		return 0, errNotReplaced
	}
	return copyUnreplaced, nil
}

func primaryGone(last cluster.Copy) bool {
	return last.Owner == cluster.OwnerGone || last.Owner == cluster.OwnerReplaced
}

// standingWithoutSpans is standingOf for a copy from a primary of an earlier version. Only the
// clock can order such copies; an unknown start time counts as the newest.
func (s *Server) standingWithoutSpans(k cluster.Kept, last cluster.Copy) (standing, error) {
	names := s.keeper.Names(k.ID)
	another := last.Keeper == last.NSQD || len(names) > 0 && !slices.Contains(names, last.Keeper)
	switch {
	case primaryGone(last) && (k.Began.After(last.Since) || another && k.Began.IsZero()):
		return copyUnreplaced, nil
	case another:
		return copyReplaced, nil
	}
	other, err := s.keptAt(last.Keeper, k.ID) // another nsqd may have this one's former address, and the copy
	switch {
	case err != nil:
		return 0, fmt.Errorf("nsqd at %s may have newer copies, but querying it failed: %w", last.Keeper, err)
	case other.Complete:
		return copyReplaced, nil
	case len(names) == 0:
		return 0, fmt.Errorf("nsqd at %s may have newer copies, or that may be this nsqd's former address. If the primary is permanently lost, run nsqctl nsqd takeover with the primary's address", last.Keeper)
	}
	return copyRegistered, nil
}

// askLineage returns the first report that proves spans replaced, or else the primary's report,
// or else an empty one. It fails without proof if the registered replica is listed but unreachable.
func (s *Server) askLineage(last cluster.Copy, spans lineage.Spans) (known lineage.Report, err error) {
	var nodes cluster.Nodes
	if err := s.registry(http.MethodGet, "/nodes", nil, &nodes); err != nil {
		return known, err
	}
	var named, others []copies.Address
	for _, p := range nodes.Producers {
		switch addr := addressOf(p); {
		case addr.HTTP == s.httpAddress() || !lookup.Ours(p.Version):
		case addr.HTTP == last.Keeper || addr.HTTP == last.NSQD:
			named = append(named, addr)
		default: // the replica or the primary may have moved
			others = append(others, addr)
		}
	}
	peer := copies.NewSender(s.peerOptions(last.ID))
	for i, addr := range slices.Concat(named, others) {
		if i >= len(named) && known.Primary {
			break
		}
		ctx, cancel := context.WithTimeout(s.stopping, lineageTimeout)
		report, errAsk := peer.Lineage(ctx, addr.TCP)
		cancel()
		switch {
		case errAsk != nil && addr.HTTP == last.Keeper:
			err = fmt.Errorf("nsqd at %s may have newer copies, but did not respond: %w", last.Keeper, errAsk)
		case errAsk != nil:
		case report.Replaced.Covers(spans):
			return report, nil
		case report.Primary:
			known = report
		}
	}
	return known, err
}

// lineage handles LINEAGE ID, with which a replica asks whether its copy has been replaced.
func (a replicationAPI) lineage(c *client, params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("LINEAGE insufficient number of parameters")
	}
	if err := c.authorizeCopies("LINEAGE"); err != nil {
		return nil, err
	}
	id := string(params[1])
	if a.srv.sender != nil {
		if report := a.srv.sender.Report(id); report.Primary {
			return json.Marshal(report)
		}
	}
	return json.Marshal(lineage.Report{Replaced: a.srv.keeper.Replaced(id)})
}
