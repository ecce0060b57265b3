package tcp

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/klauspost/compress/s2"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// Whatever a client says, it is answered with whole frames, in proportion, and when it
// goes nothing is left of it.
func FuzzCommands(f *testing.F) {
	id := "0123456789abcdef"
	f.Add([]byte("  V2" + testkit.Pub("t", "m") + testkit.Sub("t", "c") + "RDY 10\nFIN " + id + "\nREQ " + id + " 0\nTOUCH " + id + "\nCLS\nNOP\n"))
	f.Add([]byte("  V2" + testkit.MPub("t", "a", "bb", "ccc") + testkit.DPub("t", "100", "m") + testkit.Sub("t", "c#ephemeral") + "RDY 1\r\n"))
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"msg_timeout":1000,"sample_rate":50`) + "SUB a#ephemeral b\n"))
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"deflate":true,"deflate_level":9`) + "\xca\x48\xcd\xc9\xc9\xe7\x02\x00\x00\x00\xff\xff"))
	var folded bytes.Buffer
	w := s2.NewWriter(&folded, s2.WriterSnappyCompat())
	io.WriteString(w, testkit.Pub("t", strings.Repeat("m", 900))+"NOP\n")
	w.Close()
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"snappy":true`) + folded.String()))
	f.Add([]byte("  V2AUTH\n" + testkit.Sized("secret")))
	f.Add([]byte("  V1"))

	o := options.Default()
	o.DataPath = f.TempDir()
	o.MaxMsgSize, o.MaxBodySize = 1000, 5000
	if err := o.Validate(); err != nil {
		f.Fatal(err)
	}
	s := testkit.New(o, hclog.NewNullLogger())
	if err := s.OpenDataPath(); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := s.Close(); err != nil {
			f.Error(err)
		}
	})
	f.Fuzz(func(t *testing.T, say []byte) {
		here, there := net.Pipe()
		answers := make(chan []byte)
		go func() {
			got, _ := io.ReadAll(there)
			answers <- got
		}()
		serverOf(s.TCP).serve(&recited{Conn: here, say: say})
		here.Close()
		got := <-answers
		if most := 1000*len(say) + 10_000; len(got) > most {
			t.Errorf("%d bytes are answered with %d", len(say), len(got))
		}
		if n := serverOf(s.TCP).clients.len(); n != 0 {
			t.Errorf("%d clients are left", n)
		}
		folded := bytes.Contains(got, []byte(`"snappy":true`)) || bytes.Contains(got, []byte(`"deflate":true`))
		for len(got) > 0 && !folded {
			if len(got) < 8 {
				t.Fatalf("a frame is cut: %q", got)
			}
			size := binary.BigEndian.Uint32(got)
			if kind := binary.BigEndian.Uint32(got[4:]); size < 4 || int(size) > len(got)-4 || kind > protocol.FrameMessage {
				t.Fatalf("not a frame: %q", got)
			}
			got = got[4+size:]
		}
		for _, topic := range s.Stats(stats.Filter{}).Topics {
			if err := s.DeleteTopic(topic.Name); err != nil {
				t.Errorf("delete %q: %v", topic.Name, err)
			}
		}
	})
}

// A recited connection reads what is said, and then is at its end.
type recited struct {
	net.Conn
	say []byte
}

func (r *recited) Read(p []byte) (int, error) {
	if len(r.say) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.say)
	r.say = r.say[n:]
	return n, nil
}

// What an IDENTIFY asks for is refused, or within bounds.
func FuzzIdentify(f *testing.F) {
	f.Add([]byte(`{"client_id":"a","hostname":"b","heartbeat_interval":1000,"output_buffer_size":64,"output_buffer_timeout":25,"feature_negotiation":true,"tls_v1":true,"sample_rate":99,"msg_timeout":1000}`))
	f.Add([]byte(`{"heartbeat_interval":-1,"output_buffer_size":-1,"output_buffer_timeout":-1,"deflate":true,"deflate_level":-3,"snappy":true,"topology_zone":"z","topology_region":"r"}`))
	f.Add([]byte(`{"deflate":true,"deflate_level":9223372036854775807,"msg_timeout":900000}`))
	f.Add([]byte(`null`))
	o := options.Default()
	s := New(Config{Options: o})
	s.Secure(Security{Auth: auth.New(auth.Config{TLS: func() *tls.Config { return nil }})})
	f.Fuzz(func(t *testing.T, body []byte) {
		asked, err := decodeFeatures(body)
		if err != nil || asked.validate(o) != nil {
			return
		}
		c := &client{srv: s, timeout: o.MsgTimeout}
		c.setHeartbeat(o.ClientTimeout / 2)
		c.applyIdentify(asked)
		if d := time.Duration(c.heartbeat.Load()); d != 0 && (d < time.Second || d > o.MaxHeartbeatInterval) {
			t.Errorf("a heartbeat interval of %v", d)
		}
		if c.timeout < time.Second || c.timeout > o.MaxMsgTimeout {
			t.Errorf("a message time-out of %v", c.timeout)
		}
		if c.sampleRate < 0 || c.sampleRate > 99 {
			t.Errorf("a sample rate of %d", c.sampleRate)
		}
		n := c.negotiate(asked)
		if n.DeflateLevel < 1 || n.DeflateLevel > o.MaxDeflateLevel || n.TLSv1 {
			t.Errorf("negotiated %+v", n)
		}
		if n.OutputBufferSize < 1 || int64(n.OutputBufferSize) > o.MaxOutputBufferSize || n.OutputBufferTimeout < 0 || n.OutputBufferTimeout > o.MaxOutputBufferTimeout.Milliseconds() {
			t.Errorf("negotiated %+v", n)
		}
		if _, err := json.Marshal(n); err != nil {
			t.Error(err)
		}
	})
}
