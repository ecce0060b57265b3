package cluster

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/policy"
)

// A Backup is the header of a registry backup. The file begins with two lines of text, so that "head
// -2" shows them and "tail -n +2 FILE | sha256sum" verifies the file:
//
//	nsqlookupd-backup 1 SHA256   checksum of everything after this line
//	{"cluster_id":...}           a Backup
//	...                          the registry, in snapshot format
type Backup struct {
	ClusterID  string    `json:"cluster_id"`
	NodeID     string    `json:"node_id"` // of the member that wrote it
	Time       time.Time `json:"time"`
	Index      uint64    `json:"index"`      // index of the last log entry included
	Consistent bool      `json:"consistent"` // includes every write acknowledged before Time; false if there was no leader
	Topics     int       `json:"topics"`
	Channels   int       `json:"channels"`
}

// A Restored is the response of POST /cluster/restore: the records that were restored, or would be in
// a dry run.
type Restored struct {
	Backup   Backup   `json:"backup"`
	Topics   []string `json:"topics"`   // sorted
	Channels []string `json:"channels"` // topic/channel, sorted
	Paused   []string `json:"paused"`   // paused topics and topic/channel names among the existing ones, sorted
	Journal  int      `json:"journal"`  // audit log entries
	Notices  int      `json:"notices"`

	ReplicaSets int `json:"replica_sets,omitempty"` // replication records
	Incidents   int `json:"incidents,omitempty"`    // absences and message losses

	Policies []string `json:"policies,omitempty"` // selectors of queue policies, sorted

	Skipped Skipped `json:"skipped,omitzero"`

	// CreatedPaused lists the entries of Topics and Channels that are created paused. It is nil if the
	// member's version does not report them.
	CreatedPaused []string `json:"created_paused,omitzero"`

	// DifferingPolicies has the backup's version of each policy that the registry has with other settings,
	// sorted by selector. They are not restored.
	DifferingPolicies []policy.Policy `json:"differing_policies,omitempty"`

	// SkippedPolicies has the policies that Skipped counts, sorted by selector.
	SkippedPolicies []policy.Policy `json:"skipped_policies,omitempty"`
}

// Skipped counts the records of a backup that the registry lacks and that are not restored.
type Skipped struct {
	Journal int `json:"journal"` // audit log entries
	Notices int `json:"notices"`
	Pauses  int `json:"pauses"`
	Copies  int `json:"copies"` // replica assignments from stored data of version 0.4.0

	ReplicaSets int `json:"replica_sets,omitempty"`
	Incidents   int `json:"incidents,omitempty"`
	Policies    int `json:"policies,omitempty"`
}

const (
	backupMagic   = "nsqlookupd-backup "
	backupVersion = 1
	// aboutLimit is the maximum length of the JSON header line, in bytes.
	aboutLimit = 64 << 10
)

// Errors of ReadBackup and of the reader that it returns.
var (
	ErrNoBackup      = errors.New("the file is not an nsqlookupd backup")
	ErrBackupDamaged = errors.New("the backup is truncated or corrupt: its checksum does not match")
	ErrBackupLater   = errors.New("the backup was written by a later version of nsqlookupd")
)

// WriteBackup writes a backup to w. It calls state twice, first to compute the checksum. state must
// write the same bytes both times.
func WriteBackup(w io.Writer, about *Backup, state func(io.Writer) error) error {
	line, err := json.Marshal(about)
	if err != nil {
		return err
	}
	line = append(line, '\n')
	sum := sha256.New()
	sum.Write(line)
	if err := state(sum); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w, "%s%d %x\n%s", backupMagic, backupVersion, sum.Sum(nil), line); err != nil {
		return err
	}
	return state(w)
}

// ReadBackup reads the header of the backup in r and returns a reader for the registry data. If the
// checksum does not match, state returns ErrBackupDamaged instead of io.EOF. The caller must not trust
// the header or the data until state has returned io.EOF.
func ReadBackup(r io.Reader) (about *Backup, state io.Reader, err error) {
	in := bufio.NewReader(r)
	first, err := readLine(in, len(backupMagic)+2*sha256.Size+20)
	rest, ok := strings.CutPrefix(first, backupMagic)
	if !ok {
		return nil, nil, ErrNoBackup
	}
	version, digits, _ := strings.Cut(rest, " ")
	if n, notANumber := strconv.Atoi(version); notANumber == nil && n > backupVersion {
		return nil, nil, fmt.Errorf("%w: its format version is %d, but this program supports version %d", ErrBackupLater, n, backupVersion)
	}
	want, notHex := hex.DecodeString(digits)
	if err != nil || notHex != nil || version != strconv.Itoa(backupVersion) || len(want) != sha256.Size {
		return nil, nil, ErrBackupDamaged
	}
	line, err := readLine(in, aboutLimit)
	about = new(Backup)
	if err != nil || json.Unmarshal([]byte(line), about) != nil {
		return nil, nil, ErrBackupDamaged
	}
	sum := sha256.New()
	io.WriteString(sum, line+"\n")
	return about, &summedReader{in, sum, want}, nil
}

// readLine returns the next line without its newline. It fails if the line is longer than most bytes.
func readLine(in *bufio.Reader, most int) (string, error) {
	var line []byte
	for len(line) <= most {
		c, err := in.ReadByte()
		if err != nil {
			return string(line), err
		}
		if c == '\n' {
			return string(line), nil
		}
		line = append(line, c)
	}
	return string(line), errors.New("the line is too long")
}

// A summedReader returns ErrBackupDamaged at the end of its input unless the data has the checksum
// want.
type summedReader struct {
	from io.Reader
	sum  hash.Hash
	want []byte
}

func (s *summedReader) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	s.sum.Write(p[:n])
	if (err == io.EOF || err == io.ErrUnexpectedEOF) && !bytes.Equal(s.sum.Sum(nil), s.want) {
		err = ErrBackupDamaged
	}
	return n, err
}
