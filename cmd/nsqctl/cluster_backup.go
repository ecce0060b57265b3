package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/command"
	"nsqraft/internal/durable"
)

func newClusterBackupCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "backup FILE", Short: "Write the registry into FILE, which must not be there; - for stdout",
		Long: "Writes topics, channels, the journal and notices into FILE, with a checksum. With a\nleader it has all that was acknowledged before. Without one it has what the most\nadvanced member knows, and the command says so.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error { return p.backup(cmd.Context(), args[0]) },
	}
}

// backup writes a file that is there whole or not at all.
func (p *program) backup(ctx context.Context, name string) error {
	if name == "" {
		return usageError("such as nsq-$(date +%F).backup, or - for stdout", "the name of FILE is empty")
	}
	c, at, err := p.cluster(ctx)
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
		return p.writeBackup(ctx, from, name, p.stdout)
	}
	if _, err := os.Lstat(name); err == nil {
		return &failure{exitFailed, fmt.Errorf("%s is there already", name), "give the backup a name of its own, such as nsq-$(date +%F).backup"}
	}
	unfinished, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.part")
	if err != nil {
		return &failure{exitFailed, unwritten(name, err), "FILE wants a folder that is there and may be written to"}
	}
	defer os.Remove(unfinished.Name())
	defer unfinished.Close()
	if err := p.writeBackup(ctx, from, name, unfinished); err != nil {
		return err
	}
	if err := errors.Join(unfinished.Sync(), unfinished.Close()); err != nil {
		return unwritten(name, err)
	}
	if err := os.Rename(unfinished.Name(), name); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(name))
}

// unwritten says that the backup could not be written to name. Of err it has the cause alone, as
// that may name a file that is gone again.
func unwritten(name string, err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return fmt.Errorf("write %s: %w", name, err)
}

// A target remembers why it could not be written to.
type target struct {
	io.Writer
	err error
}

func (t *target) Write(p []byte) (n int, err error) {
	n, err = t.Writer.Write(p)
	t.err = err
	return n, err
}

// writeBackup writes the backup that the first of some members gives that is new enough, checks
// it, and says what is in it.
func (p *program) writeBackup(ctx context.Context, from []string, name string, w io.Writer) error {
	copied, checked := io.Pipe()
	about, damaged := new(cluster.Backup), make(chan error, 1)
	go func() {
		read, state, err := cluster.ReadBackup(copied)
		if err == nil {
			about = read
			_, err = io.Copy(io.Discard, state)
		}
		copied.CloseWithError(err)
		damaged <- err
	}()
	file, err := &target{Writer: w}, error(clusterinfo.ErrNotClustered)
	for i := 0; i < len(from) && errors.Is(err, clusterinfo.ErrNotClustered); i++ {
		err = p.client.Backup(ctx, from[i], io.MultiWriter(file, checked))
	}
	checked.CloseWithError(err)
	if wrong := <-damaged; err == nil {
		err = wrong
	}
	if file.err != nil {
		return unwritten(name, file.err)
	}
	if err != nil {
		return clusterFailure("back up the registry", err)
	}
	p.note("%s: %s, %s, as of entry %d, from %s", name, plural(about.Topics, "topic"), plural(about.Channels, "channel"), about.Index, about.NodeID)
	if !about.Consistent {
		p.note("there is no leader: what was registered last may be missing")
	}
	return nil
}

func newClusterRestoreCommand(p *program) *cobra.Command {
	var yes, dry, foreign bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Bring back what a backup has and the registry lacks; - for stdin",
		Long: "Creates the topics and channels of the backup that the registry does not have, and\nmerges the audit log and notices by ID. It removes nothing and lists what it skips. The\nnsqds of the backup register by themselves. A new cluster is another one, and so is\none that was recovered since: add --other-cluster. It also pauses what was paused\nthere, and nsqds have registered since.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			backup, err := p.readBackup(ctx, args[0])
			if err != nil {
				return err
			}
			_, at, err := p.cluster(ctx)
			if err != nil {
				return err
			}
			plan, err := p.client.Restore(ctx, at, backup, true, foreign)
			if err != nil {
				return restoreFailure(err)
			}
			p.note("the backup is of %s (%s ago), from %s", plan.Backup.Time.Format(time.DateTime+" MST"), span(time.Since(plan.Backup.Time)), plan.Backup.NodeID)
			p.note("it brings back %s", broughtBack(plan))
			p.noteSkipped(plan.Skipped)
			if dry {
				p.note("nothing was changed (--dry-run)")
				return p.showRestored(plan)
			}
			if len(plan.Topics)+len(plan.Channels)+len(plan.Paused)+plan.Journal+plan.Notices == 0 {
				return p.showRestored(plan)
			}
			if err := p.confirm(ctx, yes, "Bring it back?"); err != nil {
				return err
			}
			done, err := p.client.Restore(ctx, at, backup, false, foreign)
			if err != nil {
				return restoreFailure(err)
			}
			p.record(ctx, []string{at}, cluster.Event{Action: "restore_registry"}, "brought back "+broughtBack(done)+" from a backup")
			p.note("done")
			return p.showRestored(done)
		},
	}
	addConsent(cmd, &yes, &dry)
	cmd.Flags().BoolVar(&foreign, "other-cluster", false, "the backup may be of another cluster than this one")
	return cmd
}

// readBackup reads the backup in the file called name, or in stdin for "-", and checks it before
// anybody is bothered with it.
func (p *program) readBackup(ctx context.Context, name string) (content []byte, err error) {
	switch name {
	case "":
		return nil, usageError("it is what nsqctl cluster backup has written, or - for stdin", "the name of FILE is empty")
	case "-":
		in := command.NewInput(ctx, p.stdin)
		defer in.Close()
		name = "stdin"
		content, err = io.ReadAll(in)
	default:
		content, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, interrupted(ctx, err)
	}
	_, state, err := cluster.ReadBackup(bytes.NewReader(content))
	if err == nil {
		_, err = io.Copy(io.Discard, state)
	}
	if err != nil {
		return nil, &failure{exitFailed, fmt.Errorf("%s: %w", name, err), "nothing was changed"}
	}
	return content, nil
}

// broughtBack says what a restore brings back, with a few names.
func broughtBack(r *cluster.Restored) string {
	var parts []string
	for _, of := range []struct {
		names []string
		word  string
	}{{r.Topics, "topic"}, {r.Channels, "channel"}, {r.Paused, "pause"}} {
		if n := len(of.names); n > 0 {
			part := plural(n, of.word) + " (" + strings.Join(of.names[:min(n, 5)], ", ")
			if n > 5 {
				part += ", ..."
			}
			parts = append(parts, part+")")
		}
	}
	if r.Journal > 0 {
		parts = append(parts, fmt.Sprintf("%d entries of the journal", r.Journal))
	}
	if r.Notices > 0 {
		parts = append(parts, plural(r.Notices, "notice"))
	}
	if len(parts) == 0 && r.Skipped != (cluster.Skipped{}) {
		return "nothing"
	}
	if len(parts) == 0 {
		return "nothing: the registry has all of it"
	}
	return strings.Join(parts, ", ")
}

// noteSkipped reports the records that a restore leaves out, with the reasons.
func (p *program) noteSkipped(s cluster.Skipped) {
	for _, kind := range []struct {
		count        int
		noun, reason string
	}{
		{s.Journal, "audit log record", "superseded by newer records, or the cluster cannot store more"},
		{s.Notices, "notice", "withdrawn since the backup, or the cluster cannot store more"},
		{s.Pauses, "pause", "unpaused since the backup, or a member is too old to store pauses"},
		{s.Copies, "replica assignment", "running nsqds report theirs again; for a lost nsqd, use nsqctl nsqd takeover"},
	} {
		if kind.count > 0 {
			p.note("it skips %s: %s", plural(kind.count, kind.noun), kind.reason)
		}
	}
}

// showRestored is for programs: people have been told.
func (p *program) showRestored(r *cluster.Restored) error {
	if p.output == "table" || p.output == "wide" {
		return nil
	}
	return p.write(&page{value: r, rows: []cluster.Restored{*r}})
}

func restoreFailure(err error) error {
	if status, ok := errors.AsType[*clusterinfo.StatusError](err); ok {
		switch {
		case strings.HasPrefix(status.Text, "BACKUP_OF_ANOTHER_CLUSTER"):
			return &failure{exitFailed, err, "nothing was changed. If that is meant, as for a cluster that is new, or was recovered since, add --other-cluster"}
		case strings.HasPrefix(status.Text, "INVALID_BACKUP"):
			return &failure{exitFailed, err, "nothing was changed"}
		case strings.HasPrefix(status.Text, "PARTLY_RESTORED"):
			return &failure{exitPartial, err, "the same command again does the rest"}
		}
	}
	return clusterFailure("restore the backup", err)
}
