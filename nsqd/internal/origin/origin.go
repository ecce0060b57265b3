// Package origin stores the origins of dead letters.
//
// Upstream's queue format has no field for an origin, so each topic has a Log, which its channels share. A
// message keeps its ID when it passes from the topic to the channels, and the Log finds its origin by that ID.
//
// # Format 1
//
// An encoded origin is stored in a Log, and is sent and stored by message replication. Integers are big-endian.
//
//	origin   format (1 byte), reason (1), attempts (2), publish time (8), ID (16), length of the topic (1), topic, channel
//	file     blocks
//	block    "NSQO", CRC-32C of the rest (4), length of the entries (4), format (1), entries
//	entry    ID of the dead letter as an idset key (8), its timestamp (8), length of the origin (1), origin
//
// A reader skips damage up to the next valid block. The dead letters of a skipped block have an unknown origin.
package origin

import (
	"encoding/binary"

	"nsqraft/internal/api/wire"
)

const (
	format = 1

	reasonAttempts = 1
	reasonExpired  = 2

	idSize      = 16
	idOffset    = 1 + 1 + 2 + 8
	namesOffset = idOffset + idSize + 1
)

// Encode returns the encoding of o, which has fewer than 256 bytes. o must have valid names and an ID.
func Encode(o wire.Origin) []byte {
	b := append(make([]byte, 0, namesOffset+len(o.Topic)+len(o.Channel)), format, reasonAttempts)
	if o.Reason == wire.ReasonExpired {
		b[1] = reasonExpired
	}
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(b, o.Attempts), uint64(o.Timestamp))
	b = append(append(b, o.ID...), byte(len(o.Topic)))
	return append(append(b, o.Topic...), o.Channel...)
}

// Decode returns the origin that b encodes. It returns nil if b is empty, invalid or of a later format.
func Decode(b []byte) *wire.Origin {
	if len(b) < namesOffset || b[0] != format || len(b) < namesOffset+int(b[namesOffset-1]) {
		return nil
	}
	text := string(b[idOffset:])
	channelAt := idSize + 1 + int(b[namesOffset-1])
	o := &wire.Origin{
		Topic: text[idSize+1 : channelAt], Channel: text[channelAt:], ID: text[:idSize],
		Attempts: binary.BigEndian.Uint16(b[2:]), Timestamp: int64(binary.BigEndian.Uint64(b[4:])),
	}
	switch b[1] {
	case reasonAttempts:
		o.Reason = wire.ReasonAttempts
	case reasonExpired:
		o.Reason = wire.ReasonExpired
	default:
		return nil
	}
	if !wire.ValidTopic(o.Topic) || (o.Channel != "" && !wire.ValidChannel(o.Channel)) {
		return nil
	}
	return o
}
