package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// A snapshot consists of snapshotMagic followed by frames of this form:
//
//	uvarint length of the record | record | CRC-32C of both, little-endian
//
// Each record is a fsmpb.SnapshotRecord. The order is: one header, the incarnations, the sessions,
// the topics, the deletions, the replica sets and one trailer. Records of one kind are sorted by
// key. The trailer holds the record count and the registry's hash. Equal registries at the same index
// and term have identical snapshots.

const (
	snapshotMagic = "NSQRAFT1"
	// snapshotVersion is the format version that WriteSnapshot writes. Restore also reads all earlier ones.
	// Each version has added this state:
	//
	//	2  set-aside registrations, and several sessions of one producer in one incarnation
	//	3  the audit log and silences
	//	4  pauses and nsqd states
	//	5  replica assignments
	//	6  replica sets and incidents
	//	7  queue policies and their revision
	//	8  the life cycle of names
	//	9  max-idle, its checks and the health limits
	//	10 abandoned channels, exits and the loss limit of 0 percent
	snapshotVersion = 10

	// maxRecord is the maximum size of a record in bytes. The largest record is a topic with
	// all its registrations; 64 MiB holds about 30 million of them.
	maxRecord = 64 << 20

	snapshotBuffer = 64 << 10
)

var (
	// ErrCorruptSnapshot is wrapped by the errors of Restore for a stream that is truncated or
	// was not written by WriteSnapshot.
	ErrCorruptSnapshot = errors.New("corrupt snapshot")

	// ErrSnapshotVersion is wrapped by the errors of Restore for a snapshot of
	// a later version of this package.
	ErrSnapshotVersion = errors.New("snapshot of a later version")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteSnapshot writes the view in the form that Registry.Restore reads.
func (v *View) WriteSnapshot(w io.Writer) error {
	sw := &snapshotWriter{w: bufio.NewWriterSize(w, snapshotBuffer)}
	sw.writeMagic()
	sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{
		Version: snapshotVersion,
		Index:   v.index,
		Term:    v.term,
	}}})

	// A topic refers to sessions by their position, so the sessions come first.
	positions := sw.writeIncarnations(v)
	v.topics.Scan(func(_ string, t *Topic) bool {
		sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Topic{Topic: topicRecord(t, positions)}})
		return sw.err == nil
	})
	v.deletions.byName.Scan(func(_ string, d *deletion) bool {
		sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Deletion{Deletion: &fsmpb.SnapshotDeletion{
			Topic:   d.topic,
			Channel: d.channel,
			Time:    d.time,
			Nodes:   d.nodes,
		}}})
		return sw.err == nil
	})
	for s := range v.ReplicaSets() {
		sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_ReplicaSet{ReplicaSet: s}})
	}

	sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Trailer{Trailer: &fsmpb.SnapshotTrailer{
		Records: sw.records,
		Hash:    v.Hash(),
		Strays:  strayRecords(v.strays),
		Journal: noteRecords(v.journal),
		Notices: noteRecords(v.notices),
		States:  stateRecords(v),
		Paused:  pausedRecords(v),
		Copies:  copyRecords(v),

		Incidents:       v.incidents,
		ImportedThrough: v.importedThrough,
		Policies:        v.policies,
		LifeCycle:       lifeCycleRecord(v),
		IdleCheck:       v.idleCheck,
		Exits:           v.exits,
	}}})
	return sw.flush()
}

func stateRecords(v *View) (records []*fsmpb.SnapshotState) {
	v.producers.Scan(func(id string, p *producer) bool {
		if p.state != "" {
			records = append(records, &fsmpb.SnapshotState{Producer: id, State: p.state})
		}
		return true
	})
	return records
}

// A snapshotWriter writes frames. After an error it writes nothing more and keeps the error in
// err.
type snapshotWriter struct {
	w       *bufio.Writer
	buf     []byte
	records uint64
	err     error
}

func (sw *snapshotWriter) writeMagic() {
	_, sw.err = sw.w.WriteString(snapshotMagic)
}

func (sw *snapshotWriter) write(rec *fsmpb.SnapshotRecord) {
	if sw.err != nil {
		return
	}
	sw.err = sw.writeFrame(rec)
	if sw.err != nil {
		sw.err = fmt.Errorf("write snapshot record %d: %w", sw.records+1, sw.err)
		return
	}
	sw.records++
}

func (sw *snapshotWriter) writeFrame(rec *fsmpb.SnapshotRecord) error {
	options := proto.MarshalOptions{Deterministic: true}
	size := options.Size(rec)
	if size > maxRecord {
		return fmt.Errorf("record size of %d bytes exceeds the limit of %d", size, maxRecord)
	}
	buf, err := options.MarshalAppend(binary.AppendUvarint(sw.buf[:0], uint64(size)), rec)
	if err != nil {
		return err
	}
	sw.buf = binary.LittleEndian.AppendUint32(buf, crc32.Checksum(buf, castagnoli))
	_, err = sw.w.Write(sw.buf)
	return err
}

func (sw *snapshotWriter) flush() error {
	if sw.err != nil {
		return sw.err
	}
	if err := sw.w.Flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

// writeIncarnations writes the incarnations of all nodes and then their sessions. It returns the
// position of each session in the snapshot.
func (sw *snapshotWriter) writeIncarnations(v *View) map[*SessionID]uint32 {
	positions := make(map[*SessionID]uint32, v.counts.Sessions)
	v.nodes.Scan(func(_ string, n *node) bool {
		for _, inc := range n.incarnations {
			results := make([]byte, len(inc.results))
			for i, r := range inc.results {
				results[i] = byte(r)
			}
			sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
				Id:         inc.node,
				Epoch:      inc.epoch,
				Orphaned:   inc.orphaned,
				OrphanedAt: inc.orphanedAt,
				Sequence:   inc.sequence,
				Results:    results,
				Index:      inc.applied,
			}}})
		}
		return sw.err == nil
	})

	v.nodes.Scan(func(_ string, n *node) bool {
		for _, inc := range n.incarnations {
			inc.sessions.Scan(func(_ uint64, s *session) bool {
				positions[s.id] = uint32(len(positions))
				p, _ := v.producers.Get(s.producer)
				sw.write(&fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Session{Session: &fsmpb.SnapshotSession{
					Node:     s.id.Node,
					Epoch:    s.id.Epoch,
					Session:  s.id.Serial,
					Producer: s.info,
					Inactive: s.inactive,
					Replayed: s.replayed,
					Place:    uint32(slices.Index(p.sessions, s.id)),
					Aside:    s.aside.records(),
				}}})
				return sw.err == nil
			})
		}
		return sw.err == nil
	})
	return positions
}

func topicRecord(t *Topic, positions map[*SessionID]uint32) *fsmpb.SnapshotTopic {
	rec := &fsmpb.SnapshotTopic{Name: t.name, Channels: t.channels.Keys(), Usages: usageRecords(t), Dormant: t.dormant}
	for i, name := range rec.Channels {
		if index := t.Declared(name); index > 0 {
			if rec.Declared == nil {
				rec.Declared = make([]uint64, len(rec.Channels))
			}
			rec.Declared[i] = index
		}
	}
	t.listings.Scan(func(_ string, l *listing) bool {
		for _, h := range l.holdings {
			held := make([]uint32, len(h.channels))
			for i, name := range h.channels {
				at, _ := slices.BinarySearch(rec.Channels, name)
				held[i] = uint32(at)
			}
			rec.Holdings = append(rec.Holdings, &fsmpb.SnapshotHolding{Session: positions[h.session], Channels: held})
		}
		return true
	})
	slices.SortFunc(rec.Holdings, func(a, b *fsmpb.SnapshotHolding) int { return int(a.Session) - int(b.Session) })
	t.tombstones.Scan(func(producer string, at int64) bool {
		rec.Tombstones = append(rec.Tombstones, &fsmpb.SnapshotTombstone{Producer: producer, Time: at})
		return true
	})
	return rec
}

// A snapshotReader reads frames. It allocates memory as bytes arrive, so a corrupt length
// cannot cause a large allocation.
type snapshotReader struct {
	r   *bufio.Reader
	buf []byte
	position
}

// A position is the progress of a snapshotReader.
type position struct {
	records uint64 // number of complete records read
	offset  int64  // byte offset after the last complete record
}

// newSnapshotReader reads and validates the magic bytes and the header, and returns the
// header.
func newSnapshotReader(r io.Reader) (*snapshotReader, *fsmpb.SnapshotHeader, error) {
	sr := &snapshotReader{r: bufio.NewReaderSize(r, snapshotBuffer)}
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(sr.r, magic); err != nil {
		return nil, nil, sr.wrapError(truncated(err))
	}
	if string(magic) != snapshotMagic {
		return nil, nil, sr.wrapError(fmt.Errorf("%w: magic bytes are %q, expected %q", ErrCorruptSnapshot, magic, snapshotMagic))
	}
	sr.offset = int64(len(magic))

	start := sr.position
	rec, err := sr.next()
	if err != nil {
		return nil, nil, start.wrapError(err)
	}
	h := rec.GetHeader()
	switch {
	case h == nil || h.Version == 0:
		err = fmt.Errorf("%w: missing header", ErrCorruptSnapshot)
	case h.Version > snapshotVersion:
		err = fmt.Errorf("%w: format version %d; this program supports up to version %d", ErrSnapshotVersion, h.Version, snapshotVersion)
	}
	if err != nil {
		return nil, nil, start.wrapError(err)
	}
	return sr, h, nil
}

// wrapError wraps err with the number and the offset of the record that starts at p.
func (p position) wrapError(err error) error {
	return fmt.Errorf("read snapshot: record %d at offset %d: %w", p.records+1, p.offset, err)
}

// truncated converts an end-of-file error to ErrCorruptSnapshot and returns other errors
// unchanged.
func truncated(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return fmt.Errorf("%w: unexpected end of data", ErrCorruptSnapshot)
	}
	return err
}

// next reads one frame, verifies its checksum and returns its record. The error wraps ErrCorruptSnapshot, unless the
// underlying reader has failed. Reaching the end of the data is always corruption, because the caller does not call
// next after the trailer.
func (sr *snapshotReader) next() (*fsmpb.SnapshotRecord, error) {
	// The checksum covers the bytes of the length, so they are collected in buf before they are decoded.
	buf := sr.buf[:0]
	for {
		c, err := sr.r.ReadByte()
		if err != nil {
			return nil, truncated(err)
		}
		buf = append(buf, c)
		if c < 0x80 { // the last byte of a varint
			break
		}
		if len(buf) == binary.MaxVarintLen64 {
			return nil, fmt.Errorf("%w: record length is not a valid varint", ErrCorruptSnapshot)
		}
	}
	size, lengthBytes := binary.Uvarint(buf)
	if lengthBytes <= 0 || size > maxRecord { // Uvarint returns a negative count if the length overflows
		return nil, fmt.Errorf("%w: record length %d exceeds the limit of %d", ErrCorruptSnapshot, size, maxRecord)
	}

	// The length is not verified yet, so the buffer grows only as the data arrives.
	for missing := int(size) + crc32.Size; missing > 0; {
		n := min(missing, snapshotBuffer)
		buf = slices.Grow(buf, n)
		got, err := io.ReadFull(sr.r, buf[len(buf):len(buf)+n])
		buf = buf[:len(buf)+got]
		if err != nil {
			return nil, truncated(err)
		}
		missing -= n
	}
	sr.buf = buf

	body := buf[:len(buf)-crc32.Size]
	sum := binary.LittleEndian.Uint32(buf[len(body):])
	if crc32.Checksum(body, castagnoli) != sum {
		return nil, fmt.Errorf("%w: checksum does not match", ErrCorruptSnapshot)
	}
	rec := new(fsmpb.SnapshotRecord)
	if err := proto.Unmarshal(body[lengthBytes:], rec); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorruptSnapshot, err)
	}
	sr.records++
	sr.offset += int64(len(buf))
	return rec, nil
}

// end checks that nothing follows.
func (sr *snapshotReader) end() error {
	switch _, err := sr.r.ReadByte(); err {
	case io.EOF:
		return nil
	case nil:
		return fmt.Errorf("%w: unexpected bytes after the trailer", ErrCorruptSnapshot)
	default:
		return err
	}
}
