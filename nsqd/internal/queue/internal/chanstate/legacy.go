package chanstate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
)

// At a graceful shutdown, versions up to 0.6.0 write the IDs of finished unread records to NAME.obsolete.dat.
const (
	obsoleteFormat  = 1
	ObsoleteSuffix  = ".obsolete.dat"
	queueMetaSuffix = ".diskqueue.meta.dat"
)

// obsoleteFile is the content of NAME.obsolete.dat.
type obsoleteFile struct {
	Format int `json:"format"`
	// Queue is the content of the disk queue's meta file. It differs if a program that ignores
	// this file has used the queue since, and the records may then be gone.
	Queue string   `json:"queue"`
	IDs   []string `json:"ids"`
	// Checksums is optional. It has the CRC-32 (IEEE) of each message's body, or 0 if that is unknown.
	Checksums []uint32 `json:"checksums,omitempty"`
}

// TakeObsoleteFile reads and removes NAME.obsolete.dat, which is outdated once the queue is used.
// base is the path of NAME, and tail is that of the disk queue.
func TakeObsoleteFile(fsys datadir.FS, base string, tail diskqueue.Position) ([]Unread, error) {
	path := base + ObsoleteSuffix
	text, err := datadir.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var file obsoleteFile
	meta, err := datadir.ReadFile(fsys, base+queueMetaSuffix)
	switch err = errors.Join(err, json.Unmarshal(text, &file), fsys.Remove(path)); {
	case err != nil:
		return nil, err
	case file.Format != obsoleteFormat:
		return nil, fmt.Errorf("unknown format %d", file.Format)
	case file.Queue != string(meta):
		return nil, ErrMismatch
	}

	records := make([]Unread, len(file.IDs))
	anywhere := Span{To: tail}
	for i, id := range file.IDs {
		if len(id) != len(protocol.MessageID{}) {
			return nil, fmt.Errorf("invalid message ID %q", id)
		}
		records[i] = Unread{Span: anywhere, Key: idset.Key(protocol.MessageID([]byte(id))), Change: Change{Kind: Finished}}
		if i < len(file.Checksums) {
			records[i].BodySum = file.Checksums[i]
		}
	}
	return records, nil
}
