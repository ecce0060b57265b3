package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
)

// The /replication routes give nsqds access to the replication records. Package replicaset defines
// the records and their transitions.

const (
	// maxProposal is the maximum size of a proposal in bytes.
	maxProposal = 128 << 10
	// maxReplicaSets is the number of records above which no new one is created.
	maxReplicaSets = 100_000
	// maxRefusedAddresses bounds a list that nsqds put into a log line.
	maxRefusedAddresses = 5
	// candidatesWait bounds the wait for DNS in a list of nsqds, because publishers may be waiting for a new replica.
	candidatesWait = 100 * time.Millisecond
)

var (
	errInvalidDataID  = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_ID: the id must be 1 to 64 upper-case letters and digits")
	errProposalTooBig = httpapi.NewError(http.StatusRequestEntityTooLarge,
		"BODY_TOO_BIG: the body must be at most "+strconv.Itoa(maxProposal)+" bytes")
	errTooManyRecords = httpapi.NewError(http.StatusInsufficientStorage,
		"TOO_MANY_RECORDS: the registry already has "+strconv.Itoa(maxReplicaSets)+" replication records")
)

func (s *Server) replicationRoutes(rt *httpapi.Router) {
	rt.V1("GET", "/replication", s.metrics.Timed("/replication", "GET", s.getReplication))
	rt.V1("GET", "/replication/nodes", s.metrics.Timed("/replication/nodes", "GET", s.listReplicationNodes))
	rt.V1Body("POST", "/replication", s.metrics.Timed("/replication", "POST", s.proposeReplication))
}

// getReplication serves GET /replication?id=: the replicaset.Status of a primary.
func (s *Server) getReplication(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	id := params.Get("id")
	switch {
	case !params.Has("id"):
		return nil, errMissingID
	case !replicaset.ValidID(id):
		return nil, errInvalidDataID
	}
	if err := s.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := s.reg.View()
	c := stored.Load(view, id)
	facts := s.replicationFacts(view, id, c)
	return replicaset.Status{Config: c, Running: len(facts.Instances) > 0, Replaced: facts.Replaced, ReplicaOf: primariesOf(view, id)}, nil
}

// primariesOf returns the IDs of the primaries that rely on the replica with that ID.
func primariesOf(v *fsm.View, replica string) (ids []string) {
	for s := range v.ReplicaSets() {
		if s.GetReplica().GetId() == replica && stored.Load(v, s.Primary.Id).ReliesOn(replica) {
			ids = append(ids, s.Primary.Id)
		}
	}
	return ids
}

// listReplicationNodes serves GET /replication/nodes: the active nsqraft nsqds that may become replicas.
func (s *Server) listReplicationNodes(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	view, header, err := s.readMerged(r.Context(), &q, (*Server).watchNodes)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), candidatesWait)
	defer cancel()
	candidates, refused := s.rules.Hosts().Candidates(ctx, view)
	nodes := []replicaset.Node{}
	for _, c := range candidates {
		nodes = append(nodes, replicaset.Node{
			ID:       c.Info.DataId,
			TCP:      net.JoinHostPort(c.Info.BroadcastAddress, strconv.Itoa(int(c.Info.TcpPort))),
			HTTP:     presence.Address(c.Info),
			Hostname: c.Info.Hostname,
			Domain:   c.Info.FailureDomain,
			Zone:     c.Info.TopologyZone,
			Region:   c.Info.TopologyRegion,
			State:    c.State,
		})
	}
	var sources []string
	for _, r := range refused {
		if len(sources) < maxRefusedAddresses && !slices.Contains(sources, r.From) {
			sources = append(sources, r.From)
		}
	}
	slices.Sort(sources)
	return &httpapi.Response{Value: replicaset.Nodes{Nodes: nodes, Refused: sources}, Header: header}, nil
}

// proposeReplication serves POST /replication, by which a primary or a replica changes the primary's replication
// record. It applies a replicaset.Proposal and returns the new replicaset.Config.
//
// A record has an epoch, which increases with each change. The epoch 0 stands for a record that does not exist. This
// member computes the next record from a linearizable read, and the registry only compares the epochs. The rules for
// records can therefore change without a new command set.
func (s *Server) proposeReplication(r *http.Request) (any, error) {
	p, err := readProposal(r.Body)
	if err != nil {
		return nil, err
	}
	if err := s.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := s.reg.View()

	id := p.Primary.ID
	c := stored.Load(view, id)
	next, err := replicaset.Apply(c, p, s.replicationFacts(view, id, c))
	if refusal, ok := errors.AsType[replicaset.Refusal](err); ok {
		return nil, refusalResponse(refusal)
	} else if err != nil {
		return nil, err
	}
	if c.Epoch == 0 && view.ReplicaSetCount() >= maxReplicaSets { // the limit applies only to a new record
		return nil, errTooManyRecords
	}

	// The mutation compares the epoch, so it has no effect if another proposal was committed since the read.
	result, err := s.commit(r, stored.Mutation(id, c.Epoch, next))
	switch {
	case err != nil:
		return nil, err
	case result != fsm.ResultOK:
		return nil, refusalResponse(replicaset.ErrConflict)
	}

	// The proposal that begins a failover is logged as a warning, unless the primary has handed its messages over on
	// purpose.
	failsOver := next.State == replicaset.FailedOver && c.State != replicaset.FailedOver
	if failsOver && !next.Failover.HandedOver {
		s.logger.Warn("message failover: a replica now delivers the messages of its primary",
			"primary", c.Primary.Address, "replica", p.Member.Address, "completeness", next.Failover.Completeness)
	}
	if next.Epoch == 0 && c.State == replicaset.FailedOver {
		// The proposal has removed the record of a failover. If the primary's absence remained without that record,
		// the status would report the primary's messages as unavailable.
		s.endResolvedAbsence(r, view, id)
	}
	return next, nil
}

// endResolvedAbsence removes the absence of a primary whose record was removed after a failover.
// Without the record, the status would report its messages as stranded.
func (s *Server) endResolvedAbsence(r *http.Request, view *fsm.View, id string) {
	i := slices.IndexFunc(view.Incidents(), func(i *fsmpb.Incident) bool { return i.Kind == fsmpb.Incident_ABSENCE && i.DataId == id })
	if i < 0 {
		return
	}
	if _, err := s.commit(r, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Remove: view.Incidents()[i : i+1]})); err != nil {
		s.logger.Warn("failed to remove the absence of an nsqd after its failover; it stays reported until it expires",
			"id", id, "err", err)
	}
}

func readProposal(body io.Reader) (p replicaset.Proposal, err error) {
	text, err := io.ReadAll(io.LimitReader(body, maxProposal+1))
	switch {
	case err != nil:
		return p, httpapi.NewError(http.StatusBadRequest, "INVALID_REQUEST")
	case len(text) > maxProposal:
		return p, errProposalTooBig
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return p, httpapi.NewError(http.StatusBadRequest, fmt.Sprintf("%s: decode the proposal: %v", string(replicaset.ErrInvalid), err))
	}
	return p, nil
}

func refusalResponse(r replicaset.Refusal) error {
	status := http.StatusConflict
	if r == replicaset.ErrInvalid {
		status = http.StatusBadRequest
	}
	return httpapi.NewError(status, string(r)+": "+r.Error())
}

// replicationFacts returns the observations about the primary id, whose record is c.
func (s *Server) replicationFacts(v *fsm.View, id string, c replicaset.Config) replicaset.Facts {
	running := presence.Responsive(v, s.sessions, time.Now())
	facts := replicaset.Facts{Now: time.Now().UTC(), Instances: running.Instances(id)}
	if c.Epoch == 0 || len(facts.Instances) > 0 {
		return facts
	}
	for other, infos := range running {
		atAddress := slices.ContainsFunc(infos, func(p *fsmpb.Producer) bool { return presence.Address(p) == c.Primary.Address })
		facts.Replaced = facts.Replaced || (atAddress && stored.Load(v, other).Replaces(c))
	}
	return facts
}
