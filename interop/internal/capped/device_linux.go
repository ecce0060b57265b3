package capped

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"nsqraft/internal/admin/hostops"
)

const (
	volumeSize  = 16 << 30 // bytes; the image is sparse
	loopControl = "/dev/loop-control"
)

// Available returns an error if this machine lacks a requirement of With.
func Available() error {
	for _, path := range []string{fuseDevice, loopControl} {
		if err := unix.Access(path, unix.W_OK); err != nil {
			return fmt.Errorf("capped volumes require access to %s: %w", path, err)
		}
	}
	_, err := exec.LookPath("mkfs.ext4")
	return err
}

// With serves n empty volumes until use returns, and keeps their images in dir. The volumes must be
// unmounted by then. The kernel also removes the devices if this process is killed.
func With(dir string, n int, limits Limits, use func(Volumes) error) (err error) {
	if limits.Operations < 1 || limits.Bytes < 1 {
		return fmt.Errorf("create a capped volume: the limits %+v must be positive", limits)
	}

	var volumes Volumes
	for range n {
		d := new(device)
		defer func() { err = errors.Join(err, d.close()) }()
		if err := d.start(dir, limits); err != nil {
			return fmt.Errorf("create a capped volume: %w", err)
		}
		volumes = append(volumes, d.Volume)
	}
	return use(volumes)
}

// A device holds the resources of a Volume.
type device struct {
	Volume
	image, fuse, loop *os.File
	mount             int        // the descriptor of the FUSE mount
	served            chan error // receives the server's result; nil until it runs
}

// start creates the volume. The caller must call close, also after an error.
func (d *device) start(dir string, limits Limits) (err error) {
	if err := d.createFiles(dir); err != nil {
		return err
	}

	if d.fuse, d.mount, err = mountFUSE(); err != nil {
		return fmt.Errorf("mount FUSE: %w", err)
	}

	d.served = make(chan error, 1)
	go func(v Volume) {
		var serveErr error
		mapErr := v.withControl(func(c *control) {
			s := server{conn: d.fuse, image: d.image, control: c, limiter: limiter{Limits: limits}}
			serveErr = s.serve()
		})
		d.fuse.Close() // fails the requests that would otherwise wait forever
		d.served <- errors.Join(serveErr, mapErr)
	}(d.Volume)

	if d.loop, err = attachLoop(fmt.Sprint("/proc/self/fd/", d.mount)); err != nil {
		return fmt.Errorf("attach a loop device: %w", err)
	}
	d.Path = d.loop.Name()
	return nil
}

func (d *device) createFiles(dir string) (err error) {
	if d.image, err = os.CreateTemp(dir, "volume-*.img"); err != nil {
		return err
	}
	d.Control = d.image.Name() + ".control"
	if err := errors.Join(d.image.Truncate(volumeSize), os.WriteFile(d.Control, make([]byte, controlSize), 0o600)); err != nil {
		return err
	}
	// A lazy initialization would use the volume's capacity during the test.
	return hostops.Run("mkfs.ext4", "-q", "-Elazy_itable_init=0,lazy_journal_init=0", d.image.Name())
}

func (d *device) close() error {
	defer d.image.Close()
	d.loop.Close()
	d.fuse.Close()
	if d.served == nil {
		return nil
	}
	defer unix.Close(d.mount)
	return <-d.served
}

// attachLoop returns a loop device on path, which is detached when its last user closes it.
func attachLoop(path string) (*os.File, error) {
	// os.OpenFile would poll the file, which can block the Go runtime while the server needs it.
	backing, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(backing)
	devices, err := os.Open(loopControl)
	if err != nil {
		return nil, err
	}
	defer devices.Close()

	config := unix.LoopConfig{Fd: uint32(backing), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	for {
		n, err := unix.IoctlRetInt(int(devices.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprint("/dev/loop", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if !errors.Is(err, unix.EBUSY) { // EBUSY: another process has taken the device
			return nil, err
		}
	}
}
