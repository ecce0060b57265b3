package nsqd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/copies"
)

// A power failure loses unsynced writes. A primary that restarts before its failover cannot tell
// which messages it lost. The replica has them, but would delete them after the primary's resend.
// The primary therefore asks the replica to deliver everything, as in a normal failover.

// bootIDFile contains an ID that changes with each boot of the system.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// runningPath returns the path of the file that holds the boot ID while a primary runs. A graceful
// shutdown removes the file.
func (s *Server) runningPath() string { return filepath.Join(s.opts.DataPath, "copies.boot") }

// lostPower reports whether the previous run with --copies=2 ended in a power failure that may have
// lost writes. It reports false on systems without boot IDs.
func (s *Server) lostPower() (lost bool, err error) {
	boot, _ := os.ReadFile(bootIDFile)
	before, err := os.ReadFile(s.runningPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("check for an earlier power failure: %w", err)
	}
	return len(boot) > 0 && len(before) > 0 && string(before) != string(boot) && s.opts.SyncEvery > 1, nil
}

// beginRunning detects a power failure during the previous run, or else records the current boot
// ID. After a power failure, the file stays unchanged until the replica has been asked, so that
// another restart detects the failure too.
func (s *Server) beginRunning() error {
	lost, err := s.lostPower()
	if lost || err != nil {
		s.powerCut.Store(lost)
		return err
	}
	boot, _ := os.ReadFile(bootIDFile)
	return writeFile(s.runningPath(), boot)
}

// recovered records that recovery from a power failure is complete, so that no further messages are
// expected from the replica.
func (s *Server) recovered() {
	if !s.powerCut.Load() {
		return
	}
	boot, _ := os.ReadFile(bootIDFile)
	if err := writeFile(s.runningPath(), boot); err != nil {
		s.log.Warn("failed to record the recovery from a power failure; the next start will cause another failover and duplicate messages", "err", err)
		return
	}
	s.powerCut.Store(false)
}

// beginAnew gives this nsqd a new replication ID because its replica does not respond after a power
// failure. When the replica returns, it finds the old ID gone and delivers all its messages.
func (s *Server) beginAnew() {
	if err := writeFile(s.ownerIDPath(), []byte(s.instance)); err != nil {
		s.log.Error("failed to store a new replication ID after a power failure; messages lost in the failure will not be recovered from the replica", "err", err)
		return
	}
	s.log.Warn("the replica could not be reached after a power failure; when it returns, it will deliver all messages queued before the failure, so some will be delivered twice", "nsqd", s.keptBy)
	s.ownerID, s.keptBy = s.instance, ""
	s.sender.Rename(s.ownerID)
	s.recovered()
}

// endRunning records a graceful shutdown. All messages must be on disk.
func (s *Server) endRunning() error {
	if s.history != nil {
		s.closeHistory()
	}
	if s.powerCut.Load() { // some messages may still exist only on the replica
		return nil
	}
	err := os.Remove(s.runningPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// giveUp asks the replica to take over all messages of this nsqd.
func (s *Server) giveUp(ctx context.Context, last *cluster.Copy) error {
	addr, err := s.tcpAddressOf(last.Keeper)
	if err == nil {
		err = s.sender.Take(ctx, addr)
	}
	if err != nil {
		return fmt.Errorf("ask the replica at %s to deliver messages that may have been lost in a power failure: %w", last.Keeper, err)
	}
	last.Taken = true
	return nil
}

// take handles TAKE ID, with which a primary that may have lost messages asks this replica to
// deliver its whole copy.
func (a replicationAPI) take(c *client, params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("TAKE insufficient number of parameters")
	}
	if err := c.authorizeCopies("TAKE"); err != nil {
		return nil, err
	}
	id := string(params[1])
	err := copies.ErrNotKept // the copy may be on an nsqd that previously had this address
	if slices.ContainsFunc(a.srv.keeper.List(), func(k cluster.Kept) bool { return k.ID == id }) {
		err = a.srv.decide(id, nil, true)
	}
	if err == nil {
		_, err = a.srv.deliverAll(id)
	}
	if err != nil {
		return nil, protocolError("E_KEEP_FAILED", "TAKE failed %v", err)
	}
	return okText, nil
}
