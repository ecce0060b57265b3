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
	"nsqraft/lookupd/internal/replica"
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
	if own == "" { // the member has not joined a cluster yet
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

	plan := planRestore(current, backup, about.ClusterID != own, s.member.RecoveredFrom(about.ClusterID))
	plan.Backup = *about

	if params.Get("dry_run") == "true" {
		return plan.Restored, nil
	}
	// A restore that fails partway can be repeated, because its next plan omits the data that was committed.
	for batch := range slices.Chunk(plan.mutations, restoreBatchSize) {
		if err := commitAll(r.Context(), s.reg, batch); err != nil {
			return nil, err
		}
	}
	return plan.Restored, nil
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

// planRestore returns the data that backup has and current, the registry, lacks: durable topics and channels,
// their pauses, queue policies, the audit log, silences, replication records and incidents. Registrations are
// omitted, because the nsqds send them again.
//
// otherCluster is true if the backup is from another cluster. In its own cluster, some data may be missing because
// an operator has removed it since, so each kind of data has a rule for that case. recovered is true if a forced
// recovery has derived the registry from that other cluster.
func planRestore(current, backup *fsm.View, otherCluster, recovered bool) *restorePlan {
	plan := &restorePlan{
		Restored: cluster.Restored{Topics: []string{}, Channels: []string{}, Paused: []string{}, CreatedPaused: []string{}},
	}
	plan.restoreNames(current, backup, otherCluster)
	plan.restoreNotes(current, backup, otherCluster)
	plan.restorePolicies(current, backup, !otherCluster || recovered)
	plan.restoreReplicaSets(current, backup)
	plan.restoreIncidents(current, backup, otherCluster)

	// Replica assignments are never restored, because no program reads them.
	for c := range backup.Copies() {
		if current.Copy(c.Owner).Index == 0 {
			plan.Skipped.Copies++
		}
	}
	return plan
}

// restoreNames adds the durable topics and channels of backup that current, the registry, lacks. It also pauses those
// that are paused in backup. It omits ephemeral names, which exist only while an nsqd registers them. otherCluster is
// true if the backup is from another cluster.
func (plan *restorePlan) restoreNames(current, backup *fsm.View, otherCluster bool) {
	unpaused := unpausedSince(current, backup) // the names that the audit log shows as unpaused after the backup
	for _, name := range backup.TopicNames() {
		if wire.Ephemeral(name) {
			continue
		}

		// Both lists have the paused channels of the topic. An empty channel name stands for the topic itself.
		pausedInBackup, pausedNow := backup.Paused(name), current.Paused(name)

		// restorePause restores the pause of one name, if only the backup has that pause. exists is true if current
		// has the name.
		restorePause := func(channel string, exists bool) {
			if !slices.Contains(pausedInBackup, channel) || slices.Contains(pausedNow, channel) {
				return
			}
			queue := strings.TrimSuffix(name+"/"+channel, "/")
			// The restore must not undo an operator's unpause. In the backup's own cluster, there may have been one if
			// the name exists without its pause, or if the audit log shows one for a name that was deleted since. In
			// another cluster, a name may exist merely because an nsqd has registered it.
			mayHaveBeenUnpaused := !otherCluster && (exists || unpaused[queue])
			if mayHaveBeenUnpaused {
				plan.Skipped.Pauses++
				return
			}
			plan.mutations = append(plan.mutations, fsm.SetPaused(name, channel, true))
			if exists {
				plan.Paused = append(plan.Paused, queue)
			} else {
				plan.CreatedPaused = append(plan.CreatedPaused, queue)
			}
		}

		var channels []string // those that current has, sorted
		topic := current.Topic(name)
		if topic != nil {
			channels = topic.Channels()
		} else {
			plan.Topics = append(plan.Topics, name)
			plan.mutations = append(plan.mutations, fsm.Fenced(fsm.CreateTopic(name), current.Fence()))
		}
		restorePause("", topic != nil) // after the creation, because an unknown name cannot be paused

		for _, channel := range backup.Topic(name).Channels() {
			if wire.Ephemeral(channel) {
				continue
			}
			_, exists := slices.BinarySearch(channels, channel)
			if !exists {
				plan.Channels = append(plan.Channels, name+"/"+channel)
				plan.mutations = append(plan.mutations, fsm.Fenced(fsm.CreateChannel(name, channel), current.Fence()))
			}
			restorePause(channel, exists)
		}
	}
}

// restoreNotes merges the audit log and the notices of backup into current, by ID.
func (plan *restorePlan) restoreNotes(current, backup *fsm.View, otherCluster bool) {
	var entries, notices []fsm.Note
	entries, plan.Skipped.Journal = mergeJournal(current, restorableJournal(current, backup))
	notices, plan.Skipped.Notices = mergeNotices(current, backup.Notices(), otherCluster)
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
		proposals = append(proposals, reg.SubmitFenced(ctx, m))
	}
	for i, p := range proposals {
		result, err := p.Wait()
		switch m := mutations[i]; {
		case result != fsm.ResultStale:
		case m.GetUpdatePolicies() != nil:
			err = errors.New("the policies were changed during the restore; run it again")
		case m.GetCreateTopic() != nil || m.GetCreateChannel() != nil:
			err = errors.New("a topic or channel was deleted during the restore; running it again creates that name too")
		}
		if err != nil {
			return &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "PARTLY_RESTORED: " + err.Error(), Header: retrySoon}
		}
	}
	return nil
}
