package replication

import (
	"bytes"
	"encoding/hex"
	"testing"
	"time"
)

// putOriginsFixture is a recordPutOrigins as revision 2 sends and stores it. The message in dead has the body
// "body" and the origin "origin".
const putOriginsFixture = "07" + "00000030" + "01" + "0464656164" + "00" +
	"00000025" + "0000000000000001" + "0000" + "30303030303030303030303030303031" + "626f6479" + "6f726967696e" + "06"

func decodeFixture(t *testing.T) (encoded []byte, r record) {
	t.Helper()
	encoded, _ = hex.DecodeString(putOriginsFixture)
	records, err := decodeRecords(encoded)
	if err != nil || len(records) != 1 {
		t.Fatalf("decoded %d records, want 1; error %v", len(records), err)
	}
	return encoded, records[0]
}

func TestRecordWithOriginsMatchesItsFixture(t *testing.T) {
	encoded, r := decodeFixture(t)
	if body, origin := CutOrigin(r.frames[frameHeader:]); string(body) != "body" || string(origin) != "origin" {
		t.Errorf("the message has the body %q and the origin %q", body, origin)
	}
	plain, _ := CutOrigin(r.frames)
	b := Batch{Queues: r.queues, Frames: AppendWithOrigin(nil, plain, []byte("origin")), Origins: true}
	if again := putRecord(b).appendTo(nil); !bytes.Equal(again, encoded) {
		t.Errorf("the record is encoded as %x, want %x", again, encoded)
	}
	encoded[len(encoded)-1] = 11
	if _, err := decodeRecords(encoded); err == nil {
		t.Error("an origin that is longer than the body is accepted")
	}
}

func TestPrimaryFetchesMessagesWithOrigins(t *testing.T) {
	encoded, put := decodeFixture(t)
	s := newSimulation(0, profile{takeover: time.Minute}, 1)
	s.boot(s.hosts[0])
	c := newClient(s.hosts[0].process, "key", "dead")
	if _, err := c.greet(false); err != nil {
		t.Fatal(err)
	}
	if _, err := c.send(requestRecords, encoded); err != nil {
		t.Fatal(err)
	}
	response, err := c.send(requestFetch, record{kind: recordUnfinished, queues: put.queues, keys: put.keys}.appendTo(nil))
	if err != nil || !bytes.Equal(response[responseHeader:], encoded) {
		t.Errorf("the response is %x, want the record %x; error %v", response, encoded, err)
	}
}

func TestReplicaReceivesMessagesWithOrigins(t *testing.T) {
	encoded, put := decodeFixture(t)
	p := newScenario(t, 2).a.process.primary
	if sent := p.Append([]Batch{put.batch(put.queues, put.frames)}).request.data; !bytes.HasSuffix(sent, encoded) {
		t.Errorf("the request is %x, want the record %x", sent, encoded)
	}
}
