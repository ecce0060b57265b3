package queue

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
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
			if datapath.Plausible(b) {
				t.Error("a record that cannot be decoded is plausible")
			}
			return
		}
		if frame := m.appendFrame(nil); string(frame) != testkit.Sized(string(b)) {
			t.Errorf("read %q, written %q", b, frame)
		}
	})
}
