package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/fsutil"
)

func newClusterBackupCommand(cc *clusterCommands) *cobra.Command {
	return &cobra.Command{
		Use: "backup FILE", Short: "Back up the registry to a new FILE, or to stdout if FILE is -",
		Example: examples("nsqctl cluster backup nsq-$(date +%F).backup"),
		Long: "Writes the topics, channels, policies, audit log and silences to FILE, with a\n" +
			"checksum. FILE must not exist; - writes to stdout.\n\n" +
			"If the cluster has a leader, the backup contains every acknowledged change.\n" +
			"Otherwise it contains the state of the most up-to-date member, and the command\n" +
			"prints a warning.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error { return cc.backup(cmd.Context(), args[0]) },
	}
}

// backup writes a registry backup to the file name, or to stdout for "-". The file appears
// atomically and must not exist.
func (cc *clusterCommands) backup(ctx context.Context, name string) error {
	if name == "" {
		return usageError("specify a file name such as nsq-$(date +%F).backup, or - for stdout", "FILE must not be empty")
	}

	c, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}
	from := []string{at}
	for _, m := range c.Members {
		if m.HTTPAddress != "" && m.HTTPAddress != at {
			from = append(from, m.HTTPAddress)
		}
	}

	if name == "-" {
		return cc.writeBackup(ctx, from, name, cc.console.stdout)
	}
	if _, err := os.Lstat(name); err == nil {
		return &failure{exitFailed, fmt.Errorf("%s already exists", name), "choose a new file name, such as nsq-$(date +%F).backup"}
	}

	created := false
	var backupErr error
	err = fsutil.WriteFileFunc(name, func(w io.Writer) error {
		created = true
		backupErr = cc.writeBackup(ctx, from, name, w)
		return backupErr
	})
	switch {
	case !created:
		return &failure{exitFailed, backupWriteError(name, err), "the directory of FILE must exist and be writable"}
	case err != nil && backupErr == nil:
		return backupWriteError(name, err)
	}
	return backupErr
}

// backupWriteError returns the error for a failed write of the backup name. It drops the path from
// err, which may refer to a deleted temporary file.
func backupWriteError(name string, err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return fmt.Errorf("write %s: %w", name, err)
}

// An errorTrackingWriter is a writer that records its last error, to distinguish write errors from request
// errors.
type errorTrackingWriter struct {
	io.Writer
	err error
}

func (w *errorTrackingWriter) Write(p []byte) (n int, err error) {
	n, err = w.Writer.Write(p)
	w.err = err
	return n, err
}

// writeBackup streams a backup to w from the first member in from that supports backups. It
// verifies the stream and reports a summary.
func (cc *clusterCommands) writeBackup(ctx context.Context, from []string, name string, w io.Writer) error {
	copied, checked := io.Pipe()
	about := new(cluster.Backup)
	damaged := make(chan error, 1)
	go func() {
		read, state, err := cluster.ReadBackup(copied)
		if err == nil {
			about = read
			_, err = io.Copy(io.Discard, state)
		}
		copied.CloseWithError(err)
		damaged <- err
	}()

	file := &errorTrackingWriter{Writer: w}
	err := error(clusterinfo.ErrNotClustered)
	for i := 0; i < len(from) && errors.Is(err, clusterinfo.ErrNotClustered); i++ {
		err = cc.daemons.client.Backup(ctx, from[i], io.MultiWriter(file, checked))
	}
	checked.CloseWithError(err)
	if wrong := <-damaged; err == nil {
		err = wrong
	}

	if file.err != nil {
		return backupWriteError(name, file.err)
	}
	if err != nil {
		return clusterFailure("back up the registry", err)
	}

	cc.console.note("%s: %s, %s, as of log entry %d, from %s",
		name, format.Count(about.Topics, "topic"), format.Count(about.Channels, "channel"), about.Index, about.NodeID)
	if !about.Consistent {
		cc.console.note("the cluster has no leader, so the latest registrations may be missing from the backup")
	}
	return nil
}

func newClusterRestoreCommand(cc *clusterCommands) *cobra.Command {
	var yes, dry, foreign bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore missing registry entries from FILE, or from stdin if FILE is -",
		Example: examples("nsqctl cluster restore nsq.backup --dry-run", "nsqctl cluster restore nsq.backup --other-cluster --yes"),
		Long: "Creates the topics, channels and policies that are in the backup but not in the\n" +
			"registry, and merges the audit log and silences by ID. It removes no entry and\n" +
			"lists the records that it skips. nsqds are not restored, because they register\n" +
			"again automatically.\n\n" +
			"Channels that were deleted after the backup return, also on the running nsqds\n" +
			"of their topic, and paused if they were. The command lists these effects\n" +
			"before it asks for confirmation.\n\n" +
			"Use --other-cluster if the cluster was created or recovered after the backup.\n" +
			"With that flag, the command also restores the pause setting of topics and\n" +
			"channels that nsqds have registered again.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cc.restore(cmd.Context(), args[0], yes, dry, foreign)
		},
	}

	addConfirmFlags(cmd, &yes, &dry)
	cmd.Flags().BoolVar(&foreign, "other-cluster", false, "allow a backup that was taken from a different cluster")
	return cmd
}

// restore runs cluster restore. foreign allows the backup of another cluster.
func (cc *clusterCommands) restore(ctx context.Context, file string, yes, dry, foreign bool) error {
	backup, err := cc.readBackup(ctx, file)
	if err != nil {
		return err
	}
	_, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}

	plan, err := cc.daemons.client.Restore(ctx, at, backup, true, foreign)
	if err != nil {
		return restoreFailure(err)
	}
	cc.console.note("the backup was taken at %s (%s ago) from %s",
		plan.Backup.Time.Format(time.DateTime+" MST"), format.CompactDuration(time.Since(plan.Backup.Time)), plan.Backup.NodeID)
	cc.console.note("to restore: %s", summarizeRestored(plan))
	cc.noteSkipped(plan.Skipped)
	cc.noteUnappliedPolicies(plan.SkippedPolicies, "is not restored; to apply it")
	cc.noteUnappliedPolicies(plan.DifferingPolicies, "keeps its current settings; to apply those of the backup")
	if len(plan.Policies) > 0 {
		cc.console.note("warning: restored policies apply to queued messages at once; max-age and drop-oldest may discard some")
	}

	producers, err := cc.daemons.client.Producers(ctx, []string{at})
	if err != nil {
		return clusterFailure("list the running nsqds", err)
	}
	for _, warning := range restoreWarnings(plan, producers) {
		cc.console.note("warning: %s", warning)
	}

	if dry {
		cc.console.note("nothing was changed (--dry-run)")
		return cc.showRestored(plan)
	}
	entries := len(plan.Topics) + len(plan.Channels) + len(plan.Paused) + len(plan.Policies)
	records := plan.Journal + plan.Notices + plan.ReplicaSets + plan.Incidents
	if entries+records == 0 {
		return cc.showRestored(plan)
	}
	if err := cc.console.confirm(ctx, yes, "Restore the backup?"); err != nil {
		return err
	}

	done, err := cc.daemons.client.Restore(ctx, at, backup, false, foreign)
	if err != nil {
		return restoreFailure(err)
	}
	cc.audit.record(ctx, []string{at}, cluster.Event{Action: "restore_registry"},
		"restored "+summarizeRestored(done)+" from a backup")
	cc.console.note("done")
	return cc.showRestored(done)
}

// readBackup reads a backup from the file name, or from stdin for "-". It verifies the backup
// locally, before any request or prompt.
func (cc *clusterCommands) readBackup(ctx context.Context, name string) ([]byte, error) {
	source := cc.console.stdin
	switch name {
	case "":
		return nil, usageError("specify a file written by nsqctl cluster backup, or - for stdin", "FILE must not be empty")
	case "-":
		name = "stdin"
	default:
		f, err := command.Open(ctx, name)
		if err != nil {
			return nil, interrupted(ctx, err)
		}
		defer f.Close()
		source = f
	}

	in := command.NewInput(ctx, source)
	defer in.Close()

	// The header is checked first, so that a large file of another kind is not read into memory.
	var content bytes.Buffer
	buffered := bufio.NewReader(io.TeeReader(in, &content))
	if _, err := buffered.Peek(1); err != nil && err != io.EOF {
		return nil, interrupted(ctx, err)
	}
	_, state, err := cluster.ReadBackup(buffered)
	if err == nil {
		_, err = io.Copy(io.Discard, state)
	}

	switch {
	case ctx.Err() != nil:
		return nil, errInterrupted
	case err != nil:
		return nil, &failure{exitFailed, fmt.Errorf("%s: %w", name, err), "nothing was changed"}
	}
	return content.Bytes(), nil
}

// summarizeRestored summarizes the restored records, with up to five names of each kind.
func summarizeRestored(r *cluster.Restored) string {
	var parts []string
	for _, of := range []struct {
		names []string
		word  string
	}{{r.Topics, "topic"}, {r.Channels, "channel"}, {r.Paused, "pause"}, {r.Policies, "policy"}} {
		if len(of.names) > 0 {
			parts = append(parts, countAndNames(of.names, of.word))
		}
	}

	if r.Journal > 0 {
		parts = append(parts, format.Count(r.Journal, "audit log record"))
	}
	if r.Notices > 0 {
		parts = append(parts, format.Count(r.Notices, "silence"))
	}
	if r.ReplicaSets > 0 {
		parts = append(parts, format.Count(r.ReplicaSets, "replication record"))
	}
	if r.Incidents > 0 {
		parts = append(parts, format.Count(r.Incidents, "absence or loss record"))
	}

	if len(parts) == 0 && (r.Skipped != (cluster.Skipped{}) || len(r.DifferingPolicies) > 0) {
		return "nothing"
	}
	if len(parts) == 0 {
		return "nothing (the registry already contains everything in the backup)"
	}
	return strings.Join(parts, ", ")
}

// countAndNames returns the number of names followed by noun, and up to five of them.
func countAndNames(names []string, noun string) string {
	shown := strings.Join(names[:min(len(names), 5)], ", ")
	if len(names) > 5 {
		shown += ", ..."
	}
	return format.Count(len(names), noun) + " (" + shown + ")"
}

// restoreWarnings returns the effects of plan on the running nsqds, and on the delivery of messages.
func restoreWarnings(plan *cluster.Restored, running []*clusterinfo.Producer) (warnings []string) {
	restored, active := make(map[string]bool), make(map[string]bool) // by topic
	for _, name := range plan.Channels {
		topic, _, _ := strings.Cut(name, "/")
		restored[topic] = true
	}

	var nsqds []string
	for _, p := range running {
		has := false
		for _, t := range p.Topics {
			if restored[t.Topic] {
				active[t.Topic] = true
				has = true
			}
		}
		if has {
			nsqds = append(nsqds, p.HTTPAddress())
		}
	}

	channels := slices.DeleteFunc(slices.Clone(plan.Channels), func(name string) bool {
		topic, _, _ := strings.Cut(name, "/")
		return !active[topic]
	})
	if len(channels) > 0 {
		warnings = append(warnings, fmt.Sprintf("this creates %s on %s at once, unless they run upstream NSQ or --follow-channels=none; "+
			"each channel then stores every message of its topic until it is consumed or deleted",
			countAndNames(channels, "channel"), countAndNames(nsqds, "running nsqd")))
	}

	switch {
	case len(plan.CreatedPaused) > 0:
		warnings = append(warnings, "this creates "+countAndNames(plan.CreatedPaused, "queue")+" paused, as in the backup; "+
			"messages accumulate until nsqctl topic unpause or nsqctl channel unpause")
	case plan.CreatedPaused == nil && len(plan.Topics)+len(plan.Channels) > 0:
		warnings = append(warnings, "topics and channels that are paused in the backup are created paused; "+
			"this nsqlookupd version does not report which")
	}
	return warnings
}

// noteSkipped reports the records that a restore leaves out, with the reasons.
func (cc *clusterCommands) noteSkipped(s cluster.Skipped) {
	for _, kind := range []struct {
		count        int
		noun, reason string
	}{
		{s.Journal, "audit log record", "superseded by newer records, or the cluster cannot store more"},
		{s.Notices, "silence", "withdrawn since the backup, or the cluster cannot store more"},
		{s.Pauses, "pause", "unpaused since the backup"},
		{s.Policies, "policy", "removed since the backup, or in conflict with the current policies"},
		{s.Copies, "replica assignment", "running nsqds report their replicas again; for a lost nsqd, use nsqctl nsqd failover"},
		{s.ReplicaSets, "replication record", "the primary has created a new one"},
		{s.Incidents, "absence or loss record", "ended since the backup"},
	} {
		if kind.count > 0 {
			cc.console.note("skipping %s: %s", format.Count(kind.count, kind.noun), kind.reason)
		}
	}
}

// noteUnappliedPolicies reports policies of a backup that a restore does not apply, each with the
// command that applies it. outcome follows the policy's name.
func (cc *clusterCommands) noteUnappliedPolicies(saved []policy.Policy, outcome string) {
	for _, p := range saved {
		cc.console.note("warning: the policy %s %s, run: nsqctl policy set %s",
			p.Selector, outcome, selectorArguments(p.Selector, policy.Flags(&p)))
	}
}

// showRestored prints r in the machine-readable formats. For tables, the notes on stderr are
// sufficient.
func (cc *clusterCommands) showRestored(r *cluster.Restored) error {
	if cc.console.output == "table" || cc.console.output == "wide" {
		return nil
	}
	return cc.console.write(&render.Page{Value: r, Rows: []cluster.Restored{*r}})
}

func restoreFailure(err error) error {
	if status, ok := errors.AsType[*clusterinfo.StatusError](err); ok {
		switch {
		case strings.HasPrefix(status.Text, "BACKUP_OF_ANOTHER_CLUSTER"):
			return &failure{exitFailed, err, "nothing was changed. " +
				"If this cluster was created or recovered after the backup, or the mismatch is intended, add --other-cluster"}
		case strings.HasPrefix(status.Text, "INVALID_BACKUP"):
			return &failure{exitFailed, err, "nothing was changed"}
		case strings.HasPrefix(status.Text, "PARTLY_RESTORED"):
			return &failure{exitPartial, err, "run the same command again to restore the rest"}
		}
	}
	return clusterFailure("restore the backup", err)
}
