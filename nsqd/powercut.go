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

// A host that loses its power loses what was not synced. An nsqd with copies that is back before it
// was taken over does not know what that is; its keeper has it, and would drop it for the copies of
// what is left. So the owner has it deliver everything, as if it had been gone for longer.

// bootIDFile names the boot of the system: it is another after each.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// runningPath holds the id of the boot in which an nsqd with copies runs that has not ended in good order.
func (s *Server) runningPath() string { return filepath.Join(s.opts.DataPath, "copies.boot") }

// lostPower reports whether the power was cut while this nsqd ran before, with copies. Where boots have no
// ids, it was not.
func (s *Server) lostPower() (lost bool, err error) {
	boot, _ := os.ReadFile(bootIDFile)
	before, err := os.ReadFile(s.runningPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("check for an earlier power failure: %w", err)
	}
	return len(boot) > 0 && len(before) > 0 && string(before) != string(boot) && s.opts.SyncEvery > 1, nil
}

// beginRunning finds out whether the power was cut while this nsqd ran before. If it was, the file stays as it
// is until its keeper has been asked: another start must know too.
func (s *Server) beginRunning() error {
	lost, err := s.lostPower()
	if lost || err != nil {
		s.powerCut.Store(lost)
		return err
	}
	boot, _ := os.ReadFile(bootIDFile)
	return writeFile(s.runningPath(), boot)
}

// recovered notes that nothing more can be had from the keeper.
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

// beginAnew has this nsqd go on as another owner, as its keeper does not answer: once that is back
// it finds that the one before is gone, and delivers all that it had.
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

// endRunning notes that all is on disk.
func (s *Server) endRunning() error {
	if s.history != nil {
		s.closeHistory()
	}
	if s.powerCut.Load() { // but what only the keeper has
		return nil
	}
	err := os.Remove(s.runningPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// giveUp has the keeper deliver all that this nsqd had.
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

// take is TAKE ID: an owner that may have lost messages has this nsqd deliver them all.
func (c *client) take(params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("TAKE insufficient number of parameters")
	}
	if err := c.authorizeCopies("TAKE"); err != nil {
		return nil, err
	}
	id := string(params[1])
	err := copies.ErrNotKept // they may be at an nsqd that had this address before
	if slices.ContainsFunc(c.srv.keeper.List(), func(k cluster.Kept) bool { return k.ID == id }) {
		err = c.srv.decide(id, nil, true)
	}
	if err == nil {
		_, err = c.srv.deliverAll(id)
	}
	if err != nil {
		return nil, refusal("E_KEEP_FAILED", "TAKE failed %v", err)
	}
	return okText, nil
}
