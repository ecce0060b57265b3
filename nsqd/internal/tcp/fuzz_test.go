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
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// Any input is answered with whole frames of a bounded total size, and leaves no client behind.
func FuzzCommands(f *testing.F) {
	id := "0123456789abcdef"
	f.Add([]byte("  V2" + testkit.Pub("t", "m") + testkit.Sub("t", "c") + "RDY 10\nFIN " + id + "\nREQ " + id + " 0\nTOUCH " + id + "\nCLS\nNOP\n"))
	f.Add([]byte("  V2" + testkit.MPub("t", "a", "bb", "ccc") + testkit.DPub("t", "100", "m") + testkit.Sub("t", "c#ephemeral") + "RDY 1\r\n"))
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"msg_timeout":1000,"sample_rate":50`) + "SUB a#ephemeral b\n"))
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"deflate":true,"deflate_level":9`) + "\xca\x48\xcd\xc9\xc9\xe7\x02\x00\x00\x00\xff\xff"))
	var compressed bytes.Buffer
	w := s2.NewWriter(&compressed, s2.WriterSnappyCompat())
	io.WriteString(w, testkit.Pub("t", strings.Repeat("m", 900))+"NOP\n")
	w.Close()
	f.Add([]byte("  V2" + testkit.Identify(`"feature_negotiation":true,"snappy":true`) + compressed.String()))
	f.Add([]byte("  V2AUTH\n" + testkit.Sized("secret")))
	f.Add([]byte("  V1"))

	o := options.Default()
	o.DataPath = f.TempDir()
	o.MaxMsgSize, o.MaxBodySize = 1000, 5000
	if err := o.Validate(); err != nil {
		f.Fatal(err)
	}
	s := testkit.New(o, hclog.NewNullLogger())
	s.TCP.SetMinTimeout(nsqtest.Timeout)
	if err := s.OpenDataPath(); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := s.Close(); err != nil {
			f.Error(err)
		}
	})
	f.Fuzz(func(t *testing.T, input []byte) {
		here, there := net.Pipe()
		answers := make(chan []byte)
		go func() {
			got, _ := io.ReadAll(there)
			answers <- got
		}()
		serverOf(s.TCP).serve(&scriptedConn{Conn: here, input: input})
		here.Close()
		got := <-answers
		if most := 1000*len(input) + 10_000; len(got) > most {
			t.Errorf("%d bytes of input caused %d bytes of output, want at most 1000 times as many", len(input), len(got))
		}
		if n := serverOf(s.TCP).clients.len(); n != 0 {
			t.Errorf("%d clients remain, want 0", n)
		}
		compressed := bytes.Contains(got, []byte(`"snappy":true`)) || bytes.Contains(got, []byte(`"deflate":true`))
		for len(got) > 0 && !compressed {
			if len(got) < 8 {
				t.Fatalf("truncated frame: %q", got)
			}
			size := binary.BigEndian.Uint32(got)
			if kind := binary.BigEndian.Uint32(got[4:]); size < 4 || int(size) > len(got)-4 || kind > protocol.FrameMessage {
				t.Fatalf("invalid frame: %q", got)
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

// A scriptedConn reads the given input, and then returns io.EOF.
type scriptedConn struct {
	net.Conn
	input []byte
}

func (r *scriptedConn) Read(p []byte) (int, error) {
	if len(r.input) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.input)
	r.input = r.input[n:]
	return n, nil
}

// An IDENTIFY is either refused, or gives settings within their bounds.
func FuzzIdentify(f *testing.F) {
	f.Add([]byte(`{"client_id":"a","hostname":"b","heartbeat_interval":1000,"output_buffer_size":64,"output_buffer_timeout":25,"feature_negotiation":true,"tls_v1":true,"sample_rate":99,"msg_timeout":1000}`))
	f.Add([]byte(`{"heartbeat_interval":-1,"output_buffer_size":-1,"output_buffer_timeout":-1,"deflate":true,"deflate_level":-3,"snappy":true,"topology_zone":"z","topology_region":"r"}`))
	f.Add([]byte(`{"deflate":true,"deflate_level":9223372036854775807,"msg_timeout":900000}`))
	f.Add([]byte(`null`))
	o := options.Default()
	s := New(Config{Options: o})
	s.Secure(Security{Auth: auth.New(auth.Config{TLS: func() *tls.Config { return nil }})})
	f.Fuzz(func(t *testing.T, body []byte) {
		requested, err := decodeFeatures(body)
		if err != nil || requested.validate(o) != nil {
			return
		}
		c := &client{srv: s, timeout: o.MsgTimeout}
		c.setHeartbeat(o.ClientTimeout / 2)
		c.applyIdentify(requested)
		if d := time.Duration(c.heartbeat.Load()); d != 0 && (d < time.Second || d > o.MaxHeartbeatInterval) {
			t.Errorf("the heartbeat interval %v is out of bounds", d)
		}
		if c.timeout < time.Second || c.timeout > o.MaxMsgTimeout {
			t.Errorf("the message timeout %v is out of bounds", c.timeout)
		}
		if c.sampleRate < 0 || c.sampleRate > 99 {
			t.Errorf("the sample rate %d is out of bounds", c.sampleRate)
		}
		n := c.negotiate(requested)
		if n.DeflateLevel < 1 || n.DeflateLevel > o.MaxDeflateLevel || n.TLSv1 {
			t.Errorf("negotiated %+v, want a valid deflate level and no TLS", n)
		}
		if n.OutputBufferSize < 1 || int64(n.OutputBufferSize) > o.MaxOutputBufferSize || n.OutputBufferTimeout < 0 || n.OutputBufferTimeout > o.MaxOutputBufferTimeout.Milliseconds() {
			t.Errorf("negotiated %+v, want output buffering within its bounds", n)
		}
		if _, err := json.Marshal(n); err != nil {
			t.Error(err)
		}
	})
}
