package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/api/wire"
)

// A primary sends requests as bodies of the protocol V2 command REPLICATE, and may pipeline them. A
// request consists of its kind, its 8-byte number and a payload. Numbers start at 1 on each
// connection. A response consists of the request's number, a byte of flags and a payload. An error
// frame ends the session.
const (
	// Command is the command line that precedes the 4-byte size of a request.
	Command = "REPLICATE\n"

	requestHeader  = 1 + 8
	responseHeader = 8 + 1
)

type requestKind byte

const (
	requestHello   requestKind = 1 // a hello in JSON; the response is a summary
	requestRecords requestKind = 2 // records to store; none in a heartbeat
	requestSync    requestKind = 3 // like requestRecords, but answered after an fsync
	requestFetch   requestKind = 4 // recordUnfinished lists wanted messages; the response has some as recordPut
	requestLeave   requestKind = 5 // the primary exits and will return
	requestHandOff requestKind = 6 // the primary exits, and the replica is to deliver its messages
)

// flagProvisional in a response means that the holder has taken over messages and has not
// replicated them yet. Until then, the primary keeps its own copies of them.
const flagProvisional = 1 << 0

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
	ReadOnly      bool          `json:"read_only"` // the primary only merges the copy
}

// A summary describes a copy. It is encoded as a 4-byte length, JSON and the records of the ledger.
type summary struct {
	Holder  string `json:"holder"`
	Session uint64 `json:"session,string"`
	Taken   bool   `json:"taken"` // finished messages include some that the holder took over
	ledger  ledger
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
)

func busy(text string) error { return &wire.Error{Code: CodeBusy, Text: text} }

// refusal returns err as a protocol error.
func refusal(err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok {
		return err
	}
	return &wire.Error{Code: CodeFailed, Text: fmt.Sprintf("REPLICATE failed: %v", err)}
}
