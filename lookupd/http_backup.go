package lookupd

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
	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
	"nsqraft/lookupd/replica"
)

const (
	// backupConsistent is how long a backup waits for a leader.
	backupConsistent = 3 * time.Second
	// maxBackup bounds the backup that is taken: a registry of ten million registrations
	// has a tenth of it.
	maxBackup = 4 << 30
	// restoreAtOnce mutations are under way together.
	restoreAtOnce = 1000
	// restoreTimeout bounds the commit of so many: an election may come between.
	restoreTimeout = 10 * time.Second
)

// backup answers with the registry as a cluster.Backup.
func backup(m *replica.Member, r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), backupConsistent)
	defer cancel()
	view, about, err := m.Backup(ctx)
	if err != nil {
		return nil, errNodeNotReady
	}
	return &httpapi.Response{
		Value:  httpapi.Stream(func(w io.Writer) error { return cluster.WriteBackup(w, about, view.WriteSnapshot) }),
		Header: http.Header{"Content-Type": {"application/octet-stream"}},
	}, nil
}

// restore brings back what the backup in the body has and the registry lacks; it takes
// nothing away. With ?dry_run=true it only says what that would be. A backup of another
// cluster wants ?other_cluster=true.
func restore(m *replica.Member, r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	about, then, err := readBackup(r.Body)
	if err != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_BACKUP: "+err.Error())
	}
	own := m.ClusterID()
	if own == "" {
		return nil, errNodeNotReady
	}
	if about.ClusterID != own && params.Get("other_cluster") != "true" {
		return nil, httpapi.NewError(http.StatusConflict, fmt.Sprintf("BACKUP_OF_ANOTHER_CLUSTER: the backup is from cluster %s, but this is cluster %s", about.ClusterID, own))
	}
	ctx, cancel := context.WithTimeout(r.Context(), mutationTimeout)
	defer cancel()
	now, err := m.Consistent(ctx)
	if err != nil {
		return nil, errNoLeader
	}
	elsewhere := about.ClusterID != own
	lost := missing(now, then, elsewhere, fsm.CommandSet)
	for m.CommandSet() < lost.commandSet() && ctx.Err() == nil {
		select { // a cluster that has just begun does not know yet what all members can keep
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	if known := m.CommandSet(); known < lost.commandSet() {
		lost = missing(now, then, elsewhere, known)
	}
	lost.Backup = *about
	if params.Get("dry_run") == "true" {
		return lost.Restored, nil
	}
	for some := range slices.Chunk(lost.mutations, restoreAtOnce) {
		if err := commitAll(r.Context(), m, some); err != nil {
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

// A loss is what a registry lacks of an earlier one.
type loss struct {
	cluster.Restored
	mutations []*fsmpb.Mutation // that bring it back
}

// commandSet returns the first one that has all of l's mutations.
func (l *loss) commandSet() (set uint32) {
	for _, m := range l.mutations {
		set = max(set, fsm.CommandSetOf(m))
	}
	return set
}

// missing returns what now lacks of then: topics and channels, paused if they were, the journal and
// notices. Who registered there, and what goes with its last nsqd, comes back with the nsqds. They may have
// registered a name before this: elsewhere, where then is of another cluster, that is paused as it was there.
// In its own somebody may have had it go on since. What takes a mutation that is not in commandSet, the newest
// that all members know, stays away, too.
func missing(now, then *fsm.View, elsewhere bool, commandSet uint32) *loss {
	l := &loss{Restored: cluster.Restored{Topics: []string{}, Channels: []string{}, Paused: []string{}}}
	for _, name := range then.TopicNames() {
		if wire.Ephemeral(name) {
			continue
		}
		before, since := then.Paused(name), now.Paused(name)
		pause := func(channel string, known bool) {
			m := fsm.SetPaused(name, channel, true)
			if !slices.Contains(before, channel) || slices.Contains(since, channel) {
				return
			}
			if fsm.CommandSetOf(m) > commandSet || known && !elsewhere {
				l.Skipped.Pauses++
				return
			}
			l.mutations = append(l.mutations, m)
			if known {
				l.Paused = append(l.Paused, strings.TrimSuffix(name+"/"+channel, "/"))
			}
		}
		var channels []string
		topic := now.Topic(name)
		if topic != nil {
			channels = topic.Channels()
		} else {
			l.Topics = append(l.Topics, name)
			l.mutations = append(l.mutations, fsm.CreateTopic(name))
		}
		pause("", topic != nil)
		for _, channel := range then.Topic(name).Channels() {
			if wire.Ephemeral(channel) {
				continue
			}
			_, known := slices.BinarySearch(channels, channel)
			if !known {
				l.Channels = append(l.Channels, name+"/"+channel)
				l.mutations = append(l.mutations, fsm.CreateChannel(name, channel))
			}
			pause(channel, known)
		}
	}
	if commandSet >= fsm.CommandSetOf(fsm.Record("", nil)) {
		l.restoreNotes(now, then, elsewhere)
	} else {
		l.Skipped.Journal, l.Skipped.Notices = len(then.Journal()), len(then.Notices())
	}
	// Replica assignments are never restored. An outdated one could make the current replica
	// delete its messages, and running primaries report theirs again.
	for c := range then.Copies() {
		if now.Copy(c.Owner).Index == 0 {
			l.Skipped.Copies++
		}
	}
	return l
}

// restoreNotes merges the audit log and the notices of then into now, by ID.
func (l *loss) restoreNotes(now, then *fsm.View, elsewhere bool) {
	var entries, notices []fsm.Note
	entries, l.Skipped.Journal = mergeJournal(now, then.Journal())
	notices, l.Skipped.Notices = mergeNotices(now, then.Notices(), elsewhere)
	for _, n := range entries {
		l.mutations = append(l.mutations, fsm.Record(n.ID, n.Text))
	}
	for _, n := range notices {
		l.mutations = append(l.mutations, fsm.Acknowledge(n.ID, n.Text))
	}
	l.Journal, l.Notices = len(entries), len(notices)
}

// commitAll returns when all mutations are committed, or the first that is not.
func commitAll(ctx context.Context, reg replica.Registry, mutations []*fsmpb.Mutation) error {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, m := range mutations {
		proposals = append(proposals, reg.Submit(ctx, m))
	}
	for _, p := range proposals {
		if _, err := p.Wait(); err != nil {
			return &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "PARTLY_RESTORED: " + err.Error(), Header: retrySoon}
		}
	}
	return nil
}
