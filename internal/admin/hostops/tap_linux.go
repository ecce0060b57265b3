package hostops

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// OpenTap creates a TAP interface in the calling thread's network namespace.
// Each read or write of the result transfers one Ethernet frame.
func OpenTap(name string) (*os.File, error) {
	const device = "/dev/net/tun"
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, fmt.Errorf("create interface %s: %w", name, err)
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)

	fd, err := unix.Open(device, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", device, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("create interface %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), device), nil
}
