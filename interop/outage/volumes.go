package outage

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
)

// mountDisk mounts the volume of machine n, if it has one, and returns the directory for its data.
func (s Scenario) mountDisk(n int) (string, error) {
	dir := filepath.Join(s.Dir, fmt.Sprint("disk", n))
	switch {
	case s.Fault == HangDisk: // see createVolumes
		return dir, shell(`mount -o loop "$1.img" "$1"`, dir)
	case s.Volumes != nil:
		return dir, s.Volumes[n-1].Mount(dir)
	}
	return s.Dir, nil
}

// createVolumes creates the image of an ext4 volume for each machine, which mounts it again.
//
// A process with a blocked write cannot be killed, so a frozen volume would keep the scenario's namespaces
// forever. A shell outside them therefore thaws the volumes at release, or when this process exits.
func createVolumes(s Scenario) (release func() error, err error) {
	cmd := exec.Command("unshare", "--mount", "sh", "-ec", `trap '' INT TERM
		for disk in disk1 disk2 disk3; do
			truncate --size="$1" $disk.img
			mkfs.ext4 -q -E lazy_journal_init $disk.img >&2
			mkdir $disk
			mount -o loop,noinit_itable $disk.img $disk
		done
		echo ready
		cat >/dev/null
		for disk in disk1 disk2 disk3; do fsfreeze -u $disk 2>/dev/null || true; done`, "sh", fmt.Sprint(2<<30+10*s.Backlog))
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = s.Dir, &stderr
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

	release = func() error { return errors.Join(in.Close(), cmd.Wait()) }
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		return nil, fmt.Errorf("create the volumes: %w: %s", errors.Join(err, release()), &stderr)
	}
	return release, nil
}
