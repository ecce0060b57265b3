package capped

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const fuseDevice = "/dev/fuse"

// The constants and structures follow <linux/fuse.h>, protocol 7.35.
const (
	opForget      = 2
	opGetattr     = 3
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opInit        = 26
	opInterrupt   = 36
	opBatchForget = 42

	initAsyncDIO = 1 << 15
	initMaxPages = 1 << 22
	openNoFlush  = 1 << 5

	outHeaderSize = 16
	statfsOutSize = 80
)

type (
	inHeader struct {
		Length, Opcode uint32
		Unique         uint64
		_              [24]byte
	}
	outHeader struct {
		Length uint32
		Error  int32
		Unique uint64
	}
	transferIn struct { // fuse_read_in and fuse_write_in
		_, Offset int64
		Size      uint32
		_         [20]byte
	}
	initOut struct {
		Major, Minor, _, Flags, _, MaxWrite, _ uint32
		MaxPages                               uint16
		_                                      [34]byte
	}
	attrOut struct {
		ValidSeconds, _, Inode, Size uint64
		_                            [44]byte
		Mode, Links                  uint32
		_                            [20]byte
	}
	openOut struct {
		_        uint64
		Flags, _ uint32
	}
	writeOut struct{ Size, _ uint32 }
)

// mountFUSE creates a file system whose root is a regular file. It returns the server's connection and the
// descriptor of the mount. The mount has no mount point, so it cannot outlive its users.
func mountFUSE() (conn *os.File, mount int, err error) {
	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, 0, err
	}
	defer unix.Close(config)
	fd, err := unix.Open(fuseDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}

	err = cmp.Or(
		unix.FsconfigSetString(config, "fd", strconv.Itoa(fd)),
		unix.FsconfigSetString(config, "rootmode", strconv.FormatInt(unix.S_IFREG, 8)),
		unix.FsconfigSetString(config, "user_id", "0"),
		unix.FsconfigSetString(config, "group_id", "0"),
		unix.FsconfigSetFlag(config, "allow_other"),
		unix.FsconfigCreate(config))
	if err == nil {
		mount, err = unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	}
	if err != nil {
		unix.Close(fd)
		return nil, 0, err
	}
	return os.NewFile(uintptr(fd), fuseDevice), mount, nil
}

// A server answers the FUSE requests for one image, one at a time.
type server struct {
	conn, image *os.File
	control     *control
	limiter     limiter
}

// serve returns nil when the connection is closed.
func (s *server) serve() error {
	const bufferSize = operationSize + 4096 // with space for the headers
	request, response := make([]byte, bufferSize), make([]byte, bufferSize)
	for {
		n, err := s.conn.Read(request)
		if err == nil {
			err = s.answer(request[:n], response)
		}
		switch {
		case errors.Is(err, os.ErrClosed):
			return nil
		case err != nil:
			return fmt.Errorf("serve %s: %w", s.image.Name(), err)
		}
	}
}

// answer executes a request and sends its response, which it builds in buffer.
func (s *server) answer(request, buffer []byte) error {
	var in inHeader
	n, err := binary.Decode(request, binary.NativeEndian, &in)
	if err != nil {
		return err
	}

	out, body, size := outHeader{Unique: in.Unique}, buffer[outHeaderSize:], 0
	switch in.Opcode {
	case opForget, opBatchForget, opInterrupt:
		return nil // these have no response
	case opInit:
		pages := uint16(operationSize / os.Getpagesize())
		size, err = encode(body, initOut{Major: 7, Minor: 35, Flags: initAsyncDIO | initMaxPages, MaxWrite: operationSize, MaxPages: pages})
	case opGetattr:
		size, err = encode(body, attrOut{ValidSeconds: 3600, Inode: 1, Size: volumeSize, Mode: unix.S_IFREG | 0o600, Links: 1})
	case opStatfs:
		size, err = encode(body, [statfsOutSize]byte{})
	case opOpen:
		size, err = encode(body, openOut{Flags: openNoFlush})
	case opRead, opWrite:
		size, err = s.transfer(in.Opcode, request[n:], body)
	default:
		out.Error = -int32(unix.ENOSYS) // for an fsync, the kernel takes this as success
	}
	if err != nil {
		return err
	}

	out.Length = uint32(outHeaderSize + size)
	if _, err := encode(buffer, out); err != nil {
		return err
	}
	_, err = s.conn.Write(buffer[:out.Length])
	return err
}

// transfer executes a read or write when the limits permit it. It returns the size of the response in body.
func (s *server) transfer(opcode uint32, request, body []byte) (int, error) {
	var in transferIn
	n, err := binary.Decode(request, binary.NativeEndian, &in)
	if err != nil {
		return 0, err
	}

	if s.control.enforced.Load() {
		s.limiter.wait(int(in.Size))
	}
	s.control.operations.Add(1)
	s.control.bytes.Add(int64(in.Size))

	if opcode == opRead {
		return s.image.ReadAt(body[:in.Size], in.Offset)
	}
	if _, err := s.image.WriteAt(request[n:], in.Offset); err != nil {
		return 0, err
	}
	return encode(body, writeOut{Size: in.Size})
}

func encode(buffer []byte, value any) (int, error) {
	return binary.Encode(buffer, binary.NativeEndian, value)
}
