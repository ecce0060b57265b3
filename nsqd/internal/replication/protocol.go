package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/datadir"
)

// A primary sends requests as bodies of the protocol V2 command REPLICATE, and may pipeline them. A
// request consists of its kind, its 8-byte number and a payload. Numbers start at 1 on each
// connection. A response consists of the request's number, a byte of flags and a payload. An error
// frame ends the session. A response with the number 0 only reports progress.
const (
	// Command is the command line that precedes the 4-byte size of a request.
	Command = "REPLICATE\n"

	requestHeader  = 1 + 8
	responseHeader = 8 + 1

	// revision is the revision of the protocol, which both sides announce in the greeting. Each side refuses a
	// lower one; see TooOld.
	revision = 2
)

type requestKind byte

const (
	requestHello   requestKind = 1 // a hello in JSON; the response is a summary
	requestRecords requestKind = 2 // records to store; none in a heartbeat
	requestSync    requestKind = 3 // like requestRecords, but answered after an fsync
	requestFetch   requestKind = 4 // recordUnfinished lists wanted messages; the response has some as recordPut
	requestLeave   requestKind = 5 // the primary exits and will return
	requestHandOff requestKind = 6 // the primary exits, and the replica is to deliver its messages
	requestRelease requestKind = 7 // the primary has merged the copy, and the holder is to delete it
)

// The flags of a response.
const (
	// flagProvisional means that the holder has taken over messages and has not replicated them yet.
	// Until then, the primary keeps its own copies of them.
	flagProvisional = 1 << 0
	// flagPending means that an accepted hand-over is still in progress.
	flagPending = 1 << 1
	// flagRefused means that the holder has dropped the messages of some topics: in this request, or for a
	// requestSync since the previous one. The payload, if any, is this request's refusals in JSON.
	flagRefused = 1 << 2
	// flagHung means that the holder's disk hangs. A progress report can have it too.
	flagHung = 1 << 3
)

// A hello opens a session.
type hello struct {
	Primary       string        `json:"primary"`
	Key           string        `json:"key"`
	Instance      string        `json:"instance"`
	Address       string        `json:"address"` // the primary's HTTP address
	To            string        `json:"to"`      // the expected holder; empty if its ID is not known
	Epoch         uint64        `json:"epoch"`
	TakeoverAfter time.Duration `json:"takeover_after"`
	Required      bool          `json:"required"`  // the primary acknowledges only replicated messages
	ReadOnly      bool          `json:"read_only"` // the primary only merges and trims the copy

	Revision          int           `json:"revision,omitempty"`
	Bytes             int64         `json:"bytes,omitempty"` // the estimated size of a complete copy
	TakeoverAfterStop time.Duration `json:"takeover_after_stop,omitempty"`
	Lineage           lineage       `json:"lineage,omitempty"`
}

// A summary describes a copy. It is encoded as a 4-byte length, JSON and the records of the ledger.
type summary struct {
	Holder  string `json:"holder"`
	Session uint64 `json:"session,string"`
	Taken   bool   `json:"taken"` // finished messages include some that the holder took over

	Full    bool `json:"full,omitempty"`    // the holder has no disk space for the stream
	Surplus bool `json:"surplus,omitempty"` // it also asks for requestRelease

	Revision int `json:"revision,omitempty"`

	SyncWrites bool `json:"sync_writes,omitempty"` // each request with messages costs the holder an fsync
	Retains    bool `json:"retains,omitempty"`     // it knows a RetainedChannel; version 0.12.0 does not

	ledger ledger
}

// appendWithHeader appends the length of header's JSON, and the JSON.
func appendWithHeader[T any](b []byte, header T) []byte {
	text, _ := json.Marshal(header) // cannot fail for the types of this package
	return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
}

// decodeWithHeader decodes a length-prefixed JSON header and the ledger that follows it.
func decodeWithHeader[T any](b []byte, header *T) (ledger, error) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, errRecord
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	if err := json.Unmarshal(b[4:end], header); err != nil {
		return nil, err
	}
	return decodeLedger(b[end:])
}

// The error codes of REPLICATE.
const (
	// CodeBusy asks the primary to retry the same nsqd shortly.
	CodeBusy = "E_REPLICATE_BUSY"
	// CodeFailed asks the primary to try another nsqd.
	CodeFailed = "E_REPLICATE_FAILED"
	// CodeFull is CodeFailed for a lack of disk space.
	CodeFull = "E_REPLICATE_FULL"
)

// TooOld returns the refusal of an nsqd whose replication protocol is older than this revision. address
// identifies that nsqd.
func TooOld(address string) error {
	return fmt.Errorf("the nsqd at %s uses a replication protocol from before version 0.7.0: upgrade it to version %s; "+
		"to keep replication working during a rolling upgrade, first upgrade every daemon to version 0.12.0", address, version.Version)
}

func busy(text string) error { return &wire.Error{Code: CodeBusy, Text: text} }

// isBusy and isFull report whether err is a holder's refusal with CodeBusy or CodeFull.
func isBusy(err error) bool { return hasCode(err, CodeBusy) }
func isFull(err error) bool { return hasCode(err, CodeFull) }

// otherProcessText is the text of a refusal with CodeBusy while the copy has a session of another process. Primaries
// compare it, so it must not change.
const otherProcessText = "another connected nsqd has the same ID (copies.id); was a data path copied?"

// servesOtherProcess reports whether err is the refusal with otherProcessText.
func servesOtherProcess(err error) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && refused.Code == CodeBusy && refused.Text == otherProcessText
}

func hasCode(err error, code string) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && refused.Code == code
}

// refusal returns err as a protocol error.
func refusal(err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok {
		return err
	}
	code := CodeFailed
	if datadir.IsFull(err) {
		code = CodeFull
	}
	return &wire.Error{Code: code, Text: fmt.Sprintf("REPLICATE failed: %v", err)}
}
