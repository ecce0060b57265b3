package raftguard

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

var (
	// ErrCorrupt is wrapped by every CorruptError.
	ErrCorrupt = errors.New("corrupt log entry")

	// ErrLaterVersion is wrapped by errors for data in a format newer than this version supports.
	ErrLaterVersion = errors.New("unsupported format")
)

// CorruptError reports a log entry that differs from what its leader wrote.
type CorruptError struct {
	Store  string // the name given to NewStore; empty if the entry came from elsewhere
	Index  uint64
	Reason string
}

func (e *CorruptError) Error() string {
	if e.Store == "" {
		return fmt.Sprintf("log entry %d is corrupt: %s", e.Index, e.Reason)
	}
	return fmt.Sprintf("%s: log entry %d is corrupt: %s", e.Store, e.Index, e.Reason)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// sealVersion is the format of the seal in every entry's raft.Log.Extensions: a version byte,
// then the CRC-32C of the index, term, type and data. Raft stores and sends Extensions without
// interpreting it, so a follower verifies the checksum that the leader computed before any write
// or transfer.
//
// AppendedAt is excluded. Nothing depends on it, and its encoding rounds it.
const sealVersion = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(l *raft.Log) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[0:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, l.Data)
}

func sealOrVerify(l *raft.Log) error {
	if len(l.Extensions) > 0 {
		return Verify(l)
	}
	l.Extensions = binary.BigEndian.AppendUint32([]byte{sealVersion}, checksum(l))
	return nil
}

// Verify checks the checksum of an entry that has passed through a Store, on this server or on
// its leader. The error wraps ErrLaterVersion if the checksum has a newer format, and is
// otherwise a *CorruptError. A missing checksum is corruption too, because every entry has one.
func Verify(l *raft.Log) error {
	refuse := func(format string, args ...any) error {
		return &CorruptError{Index: l.Index, Reason: fmt.Sprintf(format, args...)}
	}
	if len(l.Extensions) == 0 {
		return refuse("it has no checksum")
	}
	version, sum := l.Extensions[0], l.Extensions[1:]
	got := binary.BigEndian.AppendUint32(nil, checksum(l))
	switch matches := bytes.Equal(sum, got); {
	case version > sealVersion && !matches: // if the sum matches, the version byte is damaged
		return fmt.Errorf("%w: the checksum of log entry %d has format %d; this version supports up to %d",
			ErrLaterVersion, l.Index, version, sealVersion)
	case version != sealVersion || len(sum) != len(got):
		return refuse("its checksum is in an unknown format (% x)", l.Extensions)
	case !matches:
		return refuse("checksum mismatch: stored %x, computed %x", sum, got)
	}
	return nil
}
