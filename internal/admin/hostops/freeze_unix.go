//go:build unix

package hostops

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"syscall"
)

// Freeze blocks every write to the file system of dir until thaw is called or this process exits,
// for any reason. thaw may be called more than once. A process with a blocked write cannot be
// killed.
func Freeze(dir string) (thaw func() error, err error) {
	// The shell's input closes at the latest when this process exits. Its working directory is dir,
	// so that it can thaw the file system even after an unmount.
	cmd := exec.Command("sh", "-c", "trap '' INT TERM; fsfreeze -f . && echo frozen && cat >/dev/null; fsfreeze -u .")
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a signal to this process's group must not prevent the thaw
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	thaw = sync.OnceValue(func() error {
		in.Close()
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("freeze and thaw %s: %w: %s", dir, err, bytes.TrimSpace(stderr.Bytes()))
		}
		return nil
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return nil, errors.Join(err, thaw())
	}
	return thaw, nil
}
