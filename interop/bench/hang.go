package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"nsqraft/internal/admin/hostops"
)

// measureHangs freezes the leader's file system. Each member gets its own file system, which
// requires root and mount.
func measureHangs(b *bench) error {
	defer func() {
		b.killAll()
		b.unmount()
	}()
	about := "Leader's disk hangs: time until the next committed registration"
	const goal = "p99 ≤ 1.6 s"
	volumes := make(map[side][]string)
	for _, s := range b.withBaseline(ourRegistry) {
		for range 3 {
			dir, err := b.mountVolume()
			if err != nil {
				b.report.add(row{Group: "hang", What: about, Goal: goal, Verdict: notMeasured, Note: err.Error()})
				return nil
			}
			volumes[s] = append(volumes[s], dir)
		}
	}
	start := func(s side) (cluster, error) { return b.startClusterIn(s, volumes[s], idle) }
	o, ok := b.failovers(about, b.stops, start, func(c cluster, leader *node, p *prober, o *outages) error {
		begun := time.Now()
		thaw, err := hostops.Freeze(leader.data)
		if err != nil {
			return err
		}
		err = o.next(p, begun)
		if err := errors.Join(err, thaw()); err != nil {
			return err
		}
		// Restart the member, because it would not step down a second time within a minute.
		leader.Kill()
		return leader.Start()
	})
	if !ok {
		return nil
	}
	p99 := o.took.quantile(.99)
	b.report.add(row{
		Group: "hang", What: fmt.Sprintf("%s, %d runs", about, len(o.took)),
		Ours: o.took.String(), Goal: goal, Verdict: verdict(p99 <= 1600*time.Millisecond), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// volumeName is the suffix of the mount point names.
const volumeName = "volume"

// mountVolume creates a small file system and mounts it on a new directory.
func (b *bench) mountVolume() (dir string, err error) {
	image, dir := b.path("disk"), b.path(volumeName)
	err = errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 64<<20), os.Mkdir(dir, 0o755))
	if err != nil {
		return "", err
	}
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-F", image}, {"mount", "-t", "ext4", "-o", "loop", image, dir}} {
		if err := hostops.Run(args[0], args[1:]...); err != nil {
			return "", fmt.Errorf("needs root, mkfs.ext4 and mount: %w", err)
		}
	}
	return dir, nil
}

// unmount lazily unmounts all volumes of this run, including those in use.
func (b *bench) unmount() {
	dirs, _ := filepath.Glob(b.anyPath(volumeName)) // the pattern is well formed
	for _, dir := range dirs {
		exec.Command("umount", "--lazy", dir).Run() // an error means that it is not mounted
	}
}
