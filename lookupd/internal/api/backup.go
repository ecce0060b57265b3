package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/replica"
)

const (
	// backupConsistent is how long a backup waits for a leader.
	backupConsistent = 3 * time.Second
	// maxBackup is the largest backup, in bytes, that restore accepts. A registry with ten
	// million registrations needs a tenth of it.
	maxBackup = 4 << 30
	// restoreBatchSize is the number of mutations that restore submits together.
	restoreBatchSize = 1000
	// restoreTimeout limits the commit of one such group. It allows for an election.
	restoreTimeout = 10 * time.Second
)

// backup serves GET /cluster/backup: a cluster.Backup header and a snapshot of the registry.
func (s *Server) backup(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), backupConsistent)
	defer cancel()
	view, about, err := s.member.Backup(ctx)
	if err != nil {
		return nil, errNodeNotReady
	}
	return &httpapi.Response{
		Value:  httpapi.Stream(func(w io.Writer) error { return cluster.WriteBackup(w, about, view.WriteSnapshot) }),
		Header: http.Header{"Content-Type": {"application/octet-stream"}},
	}, nil
}

// restore serves POST /cluster/restore. It adds the data that the backup in the body has and the
// registry lacks, and never removes anything. With ?dry_run=true it only reports the changes. A
// backup of another cluster requires ?other_cluster=true.
func (s *Server) restore(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	about, backup, err := readBackup(r.Body)
	if err != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_BACKUP: "+err.Error())
	}

	own := s.member.ClusterID()
	if own == "" {
		return nil, errNodeNotReady
	}
	if about.ClusterID != own && params.Get("other_cluster") != "true" {
		return nil, httpapi.NewError(http.StatusConflict,
			fmt.Sprintf("BACKUP_OF_ANOTHER_CLUSTER: the backup is from cluster %s, but this is cluster %s", about.ClusterID, own))
	}

	// The plan lists what the registry lacks, so it needs a view with every committed change.
	ctx, cancel := context.WithTimeout(r.Context(), s.mutationTimeout)
	defer cancel()
	current, err := s.reg.Consistent(ctx)
	if err != nil {
		return nil, errNoLeader
	}

	elsewhere := about.ClusterID != own
	lost := planRestore(current, backup, elsewhere, fsm.CommandSet)
	for s.reg.CommandSet() < lost.commandSet() && ctx.Err() == nil {
		select { // a new cluster needs a moment to learn the command sets of its members
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	if known := s.reg.CommandSet(); known < lost.commandSet() {
		lost = planRestore(current, backup, elsewhere, known)
	}
	lost.Backup = *about

	if params.Get("dry_run") == "true" {
		return lost.Restored, nil
	}
	for some := range slices.Chunk(lost.mutations, restoreBatchSize) {
		if err := commitAll(r.Context(), s.reg, some); err != nil {
			return nil, err
		}
	}
	return lost.Restored, nil
}

func readBackup(body io.Reader) (*cluster.Backup, *fsm.View, error) {
	about, state, err := cluster.ReadBackup(io.LimitReader(body, maxBackup))
	if err != nil {
		return nil, nil, err
	}
	registry := fsm.New()
	switch err := registry.Restore(state); {
	case errors.Is(err, fsm.ErrSnapshotVersion):
		return nil, nil, cluster.ErrBackupLater
	case err != nil:
		return nil, nil, cluster.ErrBackupDamaged
	}
	return about, registry.View(), nil
}

// A restorePlan is the data that a backup has and the registry lacks.
type restorePlan struct {
	cluster.Restored
	mutations []*fsmpb.Mutation // restore that data
}

// commandSet returns the oldest command set that includes all of the plan's mutations.
func (plan *restorePlan) commandSet() (set uint32) {
	for _, m := range plan.mutations {
		set = max(set, fsm.CommandSetOf(m))
	}
	return set
}

// planRestore returns the data that backup has and current, the registry, lacks: durable topics
// and channels, their pauses, queue policies, the audit log, silences, replication records and incidents.
// Registrations and ephemeral names are omitted, because the nsqds register them again.
//
// A name may already exist because an nsqd has registered it. Its pause is then restored only if
// elsewhere is true, meaning that the backup is from another cluster. In the same cluster, an
// operator may have unpaused it since. A deleted name is restored with its pause, unless the audit log
// of the same cluster has a later unpause. Mutations newer than commandSet, the newest set that all members
// support, are skipped.
func planRestore(current, backup *fsm.View, elsewhere bool, commandSet uint32) *restorePlan {
	plan := &restorePlan{Restored: cluster.Restored{Topics: []string{}, Channels: []string{}, Paused: []string{}, CreatedPaused: []string{}}}
	unpaused := unpausedSince(current, backup)
	for _, name := range backup.TopicNames() {
		if wire.Ephemeral(name) {
			continue
		}

		before, since := backup.Paused(name), current.Paused(name)
		pause := func(channel string, known bool) {
			m := fsm.SetPaused(name, channel, true)
			if !slices.Contains(before, channel) || slices.Contains(since, channel) {
				return
			}
			queue := strings.TrimSuffix(name+"/"+channel, "/")
			if fsm.CommandSetOf(m) > commandSet || !elsewhere && (known || unpaused[queue]) {
				plan.Skipped.Pauses++
				return
			}
			plan.mutations = append(plan.mutations, m)
			if known {
				plan.Paused = append(plan.Paused, queue)
			} else {
				plan.CreatedPaused = append(plan.CreatedPaused, queue)
			}
		}

		var channels []string
		topic := current.Topic(name)
		if topic != nil {
			channels = topic.Channels()
		} else {
			plan.Topics = append(plan.Topics, name)
			plan.mutations = append(plan.mutations, fsm.CreateTopic(name))
		}
		pause("", topic != nil)

		for _, channel := range backup.Topic(name).Channels() {
			if wire.Ephemeral(channel) {
				continue
			}
			_, known := slices.BinarySearch(channels, channel)
			if !known {
				plan.Channels = append(plan.Channels, name+"/"+channel)
				plan.mutations = append(plan.mutations, fsm.CreateChannel(name, channel))
			}
			pause(channel, known)
		}
	}

	if commandSet >= commandset.AuditLog {
		plan.restoreNotes(current, backup, elsewhere)
	} else {
		plan.Skipped.Journal, plan.Skipped.Notices = len(backup.Journal()), len(backup.Notices())
	}
	plan.restorePolicies(current, backup, elsewhere, commandSet)
	plan.restoreReplicaSets(current, backup, commandSet)
	plan.restoreIncidents(current, backup, elsewhere, commandSet)

	// The assignments of older nsqds are never restored. An outdated one could make the replica
	// delete its messages, and running primaries report theirs again.
	for c := range backup.Copies() {
		if current.Copy(c.Owner).Index == 0 {
			plan.Skipped.Copies++
		}
	}
	return plan
}

// restoreNotes merges the audit log and the notices of backup into current, by ID.
func (plan *restorePlan) restoreNotes(current, backup *fsm.View, elsewhere bool) {
	var entries, notices []fsm.Note
	entries, plan.Skipped.Journal = mergeJournal(current, restorableJournal(current, backup))
	notices, plan.Skipped.Notices = mergeNotices(current, backup.Notices(), elsewhere)
	for _, n := range entries {
		plan.mutations = append(plan.mutations, fsm.Record(n.ID, n.Text))
	}
	for _, n := range notices {
		plan.mutations = append(plan.mutations, fsm.Acknowledge(n.ID, n.Text))
	}
	plan.Journal, plan.Notices = len(entries), len(notices)
}

// commitAll submits the mutations and waits until all are committed or one fails.
func commitAll(ctx context.Context, reg replica.Registry, mutations []*fsmpb.Mutation) error {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, m := range mutations {
		proposals = append(proposals, reg.Submit(ctx, m))
	}
	for i, p := range proposals {
		result, err := p.Wait()
		if result == fsm.ResultStale && mutations[i].GetUpdatePolicies() != nil {
			err = errors.New("the policies were changed during the restore; run it again")
		}
		if err != nil {
			return &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "PARTLY_RESTORED: " + err.Error(), Header: retrySoon}
		}
	}
	return nil
}
