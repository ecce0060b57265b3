package env

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/fsutil"
)

// entryFiles matches the Raft log segments in a member's log directory. They sort by name, and
// each is zero-filled after its last entry.
const entryFiles = "*.entries"

// sector is the alignment of log writes, in bytes.
const sector = 512

// damage kills proc, corrupts its Raft log, and restarts it. at seeds the position of the damage.
// If proc has exited by the end of the fault, the undo starts it with an empty data directory.
func (p *Processes) damage(ctx context.Context, proc *localcluster.Process, k Kind, at uint64) (undo, bool, error) {
	undo, verified, err := p.kill(ctx, proc)
	if err != nil {
		return undo, false, err
	}

	files, err := fsutil.Match(filepath.Join(proc.Data, "log"), entryFiles)
	if err == nil && len(files) == 0 {
		err = errors.New("no log file found")
	}
	if err != nil {
		return undo, false, fmt.Errorf("find the log in %s: %w", proc.Data, err)
	}

	file := files[len(files)-1]
	rng := rand.New(rand.NewPCG(at, 0))
	if k == FlipBit {
		err = flipBit(file, rng)
	} else {
		err = tear(file, rng)
	}
	if err != nil {
		return undo, false, fmt.Errorf("damage %s: %w", file, err)
	}

	if err := proc.Start(); err != nil {
		return undo, false, err
	}
	return func(ctx context.Context) error {
		if survives(ctx, proc) {
			return nil
		}
		if err := empty(proc.Data); err != nil {
			return err
		}
		return start(proc)(ctx)
	}, verified, nil
}

// survives waits until p is ready or has exited, and reports whether it still runs. A member
// that has only just started may not have read its log yet.
func survives(ctx context.Context, p *localcluster.Process) bool {
	for ctx.Err() == nil && p.State() != localcluster.Down && ping(ctx, nodeOf(p)) != nil {
		time.Sleep(readyPause)
	}
	return settled(ctx, p)
}

// flipBit flips one bit in the last entries of a log file.
func flipBit(file string, rng *rand.Rand) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	used := inUse(data)
	if used == 0 {
		return errors.New("the file is empty")
	}
	i := used - 1
	for back := rng.IntN(min(10*sector, used)); back > 0 || data[i] == 0; back-- { // skip zeros, which may be padding between entries
		i = (i + used - 1) % used
	}
	return overwrite(file, int64(i), []byte{data[i] ^ 1<<rng.IntN(8)})
}

// tear simulates a torn write after a power failure. It either truncates the file within the
// last writes or overwrites the last used sector with random bytes.
func tear(file string, rng *rand.Rand) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	size := inUse(data)
	if size < 4*sector {
		return fmt.Errorf("the file has only %d bytes of entries, too few to simulate a torn write", size)
	}
	if rng.IntN(2) == 0 {
		left := int64(size - 1 - rng.IntN(2*sector))
		return errors.Join(os.Truncate(file, left), sizeIs(file, left))
	}
	garbage := make([]byte, sector)
	for i := range garbage {
		garbage[i] = byte(rng.Uint32())
	}
	return overwrite(file, int64((size-1)/sector*sector), garbage)
}

// overwrite writes b at offset, syncs the file and verifies the write by reading it back.
func overwrite(file string, offset int64, b []byte) error {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, offset); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	read := make([]byte, len(b))
	if _, err := f.ReadAt(read, offset); err != nil {
		return err
	}
	if !bytes.Equal(read, b) {
		return errors.New("the data read back differs from the data written")
	}
	return nil
}

func sizeIs(file string, size int64) error {
	info, err := os.Stat(file)
	if err == nil && info.Size() != size {
		err = fmt.Errorf("the truncated file has %d bytes, not %d", info.Size(), size)
	}
	return err
}

// inUse returns the length of data without its trailing zeros.
func inUse(data []byte) int { return len(bytes.TrimRight(data, "\x00")) }
