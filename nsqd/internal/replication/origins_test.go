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
	b := r.batch(r.queues, r.frames).forRevision(0)
	b.Frames, b.Origins = AppendWithOrigin(nil, b.Frames, []byte("origin")), true
	if again := putRecord(b).appendTo(nil); !bytes.Equal(again, encoded) {
		t.Errorf("the record is encoded as %x, want %x", again, encoded)
	}
	encoded[len(encoded)-1] = 11
	if _, err := decodeRecords(encoded); err == nil {
		t.Error("an origin that is longer than the body is accepted")
	}
}

func TestOlderPrimaryFetchesMessagesWithoutOrigins(t *testing.T) {
	encoded, put := decodeFixture(t)
	s := newSimulation(0, profile{takeover: time.Minute}, 1)
	s.boot(s.hosts[0])
	for i, want := range []string{"bodyorigin\x06", "body"} {
		c := newClient(s.hosts[0].process, "key", "dead")
		c.revision = originsRevision * (1 - i)
		_, err := c.greet(false)
		if err == nil && i == 0 {
			_, err = c.send(requestRecords, encoded)
		}
		if err != nil {
			t.Fatal(err)
		}
		response, err := c.send(requestFetch, record{kind: recordUnfinished, queues: put.queues, keys: put.keys}.appendTo(nil))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodeRecords(response[responseHeader:]); err != nil || len(got) != 1 || got[0].origins != (i == 0) || string(got[0].frames[frameHeader:]) != want {
			t.Errorf("revision %d fetches %+v, want the body %q; error %v", c.revision, got, want, err)
		}
		c.Close(true)
	}
}

func TestOlderReplicaReceivesMessagesWithoutOrigins(t *testing.T) {
	_, put := decodeFixture(t)
	for remote, want := range map[int]string{0: "body", originsRevision: "bodyorigin\x06"} {
		s := newScenario(t, 2)
		p := s.a.process.primary
		if p.main.merge.remote.Revision != revision {
			t.Fatalf("the replica has announced revision %d, want %d", p.main.merge.remote.Revision, revision)
		}
		p.main.merge.remote.Revision = remote
		sent, err := decodeRecords(p.Append([]Batch{put.batch(put.queues, put.frames)}).request.data[commandHeader+requestHeader:])
		if err != nil {
			t.Fatal(err)
		}
		if last := sent[len(sent)-1]; last.origins != (remote > 0) || string(last.frames[frameHeader:]) != want {
			t.Errorf("revision %d receives %+v, want the body %q", remote, last, want)
		}
	}
}
