package queue

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// Any nsqd.dat is either refused and left unchanged, or loaded into a state that saves and loads unchanged.
func FuzzMetadata(f *testing.F) {
	f.Add([]byte(`{"topics":[{"name":"a","paused":true,"channels":[{"name":"x","paused":true},{"name":"y#ephemeral"}]},{"name":"b","channels":null}],"version":"1.3.0"}`))
	f.Add([]byte(`{"topics":[{"name":"a"},{"name":"a","channels":[{"name":"x"},{"name":"x"}]},{"name":"../b"},{"name":"c","channels":[{"name":"../x"}]}]}`))
	f.Add([]byte(`{"topics":[{"name":"a","paused":true,"paused_ts":5,"channels":[{"name":"x","paused":true,"paused_ts":-1},{"name":"y","paused_ts":5}]}]}`))
	f.Add([]byte(``))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, content []byte) {
		o := options.Default()
		o.DataPath = t.TempDir()
		path := filepath.Join(o.DataPath, "nsqd.dat")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		var contents [2]string
		for i := range contents {
			s := newServer(o, hclog.NewNullLogger())
			if err := s.topics.load(); err != nil {
				if now, err := os.ReadFile(path); i > 0 || err != nil || !bytes.Equal(now, content) {
					t.Fatalf("after a failed load, nsqd.dat is %q, %v; want it unchanged", now, err)
				}
				return
			}
			if err := s.topics.close(); err != nil {
				t.Fatal(err)
			}
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			contents[i] = string(b)
		}
		if contents[0] != contents[1] {
			t.Errorf("the first save wrote %s\nand the second %s", contents[0], contents[1])
		}
	})
}

// Any deadlines file can be read, and is written back with the same deadlines.
func FuzzDeadlines(f *testing.F) {
	record := appendDeadline(nil, MessageID([]byte("0123456789abcdef")), 1<<60)
	f.Add(record)
	f.Add(append(bytes.Repeat(record, 3), "half a record"...))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, content []byte) {
		path := filepath.Join(t.TempDir(), "t.deferred.dat")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := openDeadlines(datadir.OS, path)
		if err != nil {
			t.Fatal(err)
		}
		if d.len() > len(content)/deadlineSize {
			t.Errorf("%d deadlines in %d bytes, want at most one per record", d.len(), len(content))
		}
		read := maps.Collect(d.byID.All())
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
		if d, err = openDeadlines(datadir.OS, path); err != nil {
			t.Fatal(err)
		}
		if again := maps.Collect(d.byID.All()); !maps.Equal(again, read) {
			t.Errorf("read %v, and after a rewrite %v", read, again)
		}
		for key, until := range read {
			if got := d.take(idset.ID(key)); got != until {
				t.Errorf("the deadline is %d, want %d", got, until)
			}
		}
		if d.len() > 0 && !bytes.Contains(content, make([]byte, 8)) { // 0 means no deadline
			t.Errorf("%d deadlines remain after all were taken, want 0", d.len())
		}
	})
}

// A record decodes if it has a whole header, and then encodes to the same bytes.
func FuzzMessage(f *testing.F) {
	f.Add((&Message{ID: MessageID([]byte("0123456789abcdef")), Timestamp: 1, Attempts: 2, Body: []byte("body")}).appendFrame(nil)[4:])
	f.Add(make([]byte, headerSize))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		if err := m.decode(b); (err != nil) != (len(b) < headerSize) {
			t.Fatalf("decoding %d bytes returned %v, want an error only without a whole header", len(b), err)
		} else if err != nil {
			if plausible(b) {
				t.Error("a record that cannot be decoded is plausible")
			}
			return
		}
		if frame := m.appendFrame(nil); string(frame) != testkit.Sized(string(b)) {
			t.Errorf("read %q, written %q", b, frame)
		}
	})
}
