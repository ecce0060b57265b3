package tcp

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/s2"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// flushing is a connection through a compressor.
type flushing struct {
	net.Conn
	w interface {
		io.Writer
		Flush() error
	}
}

func (f flushing) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err == nil {
		err = f.w.Flush()
	}
	return n, err
}

// negotiate identifies, and returns the answer.
func negotiate(p *testkit.Peer, fields string) negotiated {
	p.T.Helper()
	p.Say(testkit.Identify(`"feature_negotiation":true,` + fields))
	kind, payload, err := p.Frame()
	var n negotiated
	if err != nil || kind != protocol.FrameResponse || json.Unmarshal(payload, &n) != nil {
		p.T.Fatalf("got frame %d %q, %v", kind, payload, err)
	}
	return n
}

// handshake goes over to TLS.
func handshake(p *testkit.Peer, config *tls.Config) error {
	conn := tls.Client(p.Conn, config)
	conn.SetDeadline(time.Now().Add(p.Patience))
	err := conn.Handshake()
	p.Conn, p.Reader = conn, bufio.NewReader(conn)
	return err
}

// unfold goes over to snappy.
func unfold(p *testkit.Peer) {
	p.Reader = bufio.NewReader(s2.NewReader(p.Reader)) // some of it may have come already
	p.Conn = flushing{p.Conn, s2.NewWriter(p.Conn, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))}
}

// inflate goes over to deflate.
func inflate(p *testkit.Peer) {
	p.Reader = bufio.NewReader(flate.NewReader(p.Reader))
	w, err := flate.NewWriter(p.Conn, 6)
	if err != nil {
		p.T.Fatal(err)
	}
	p.Conn = flushing{p.Conn, w}
}

// trade publishes small and large messages on p and has them delivered to it.
func trade(t *testing.T, l *testkit.Lab, p *testkit.Peer) {
	t.Helper()
	large := strings.Repeat("0123456789abcdef", 20_000)
	p.Say(testkit.Pub("t", "small") + testkit.Pub("t", large) + testkit.MPub("t", "x", large, "y"))
	p.Want("OK", "OK", "OK")
	p.Say(testkit.Sub("t", "c") + "RDY 10\n")
	p.Want("OK")
	for _, body := range []string{"small", large, "x", large, "y"} {
		p.Fin(p.WantMessage(body, 1))
	}
	p.WantNone(time.Hour) // with heartbeats through it all
	l.Channel("t", "c")   // waits
}

func TestUpgrades(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	trust := testkit.Trusting(t, a)
	for _, tt := range []struct {
		name, fields          string
		tls, snappy, deflated bool
		level                 int
	}{
		{"TLS", `"tls_v1":true`, true, false, false, 6},
		{"snappy", `"snappy":true`, false, true, false, 6},
		{"deflate", `"deflate":true`, false, false, true, 6},
		{"deflate 1", `"deflate":true,"deflate_level":1`, false, false, true, 1},
		{"deflate beyond", `"deflate":true,"deflate_level":9`, false, false, true, 6},
		{"TLS and snappy", `"tls_v1":true,"snappy":true`, true, true, false, 6},
		{"TLS and deflate", `"tls_v1":true,"deflate":true,"deflate_level":3`, true, false, true, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testkit.InLab(t, func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }, func(l *testkit.Lab) {
				p := l.Dial()
				n := negotiate(p, tt.fields+`,"heartbeat_interval":60000`)
				if n.TLSv1 != tt.tls || n.Snappy != tt.snappy || n.Deflate != tt.deflated || n.DeflateLevel != tt.level {
					t.Fatalf("negotiated %+v", n)
				}
				if tt.tls {
					if err := handshake(p, trust); err != nil {
						t.Fatal(err)
					}
					p.Want("OK")
				}
				if tt.snappy {
					unfold(p)
					p.Want("OK")
				}
				if tt.deflated {
					inflate(p)
					p.Want("OK")
				}
				trade(t, l, p)
				c := l.Channel("t", "c").Clients[0]
				if c.TLS != tt.tls || c.Snappy != tt.snappy || c.Deflate != tt.deflated {
					t.Errorf("stats: TLS %v, snappy %v, deflate %v", c.TLS, c.Snappy, c.Deflate)
				}
				if tt.tls && (c.TLSVersion != "TLS1.3" || c.CipherSuite == "") {
					t.Errorf("stats: %q, %q", c.TLSVersion, c.CipherSuite)
				}
			})
		})
	}
}

func TestNegotiation(t *testing.T) {
	testkit.InLab(t, func(o *options.Options) {
		o.MsgTimeout, o.MaxMsgTimeout = 30*time.Second, 10*time.Minute
		o.TopologyZone, o.TopologyRegion = "z", "r"
	}, func(l *testkit.Lab) {
		base := negotiated{MaxRdyCount: 2500, Version: version.Version, MaxMsgTimeout: 600_000, MsgTimeout: 30_000, DeflateLevel: 6, MaxDeflateLevel: 6,
			OutputBufferSize: 16384, OutputBufferTimeout: 250, TopologyZone: "z", TopologyRegion: "r"}
		for fields, change := range map[string]func(*negotiated){
			`"x":1`:                        func(*negotiated) {},
			`"tls_v1":true`:                func(*negotiated) {}, // there is no certificate
			`"msg_timeout":1000`:           func(n *negotiated) { n.MsgTimeout = 1000 },
			`"sample_rate":99`:             func(n *negotiated) { n.SampleRate = 99 },
			`"output_buffer_size":-1`:      func(n *negotiated) { n.OutputBufferSize, n.OutputBufferTimeout = 1, 0 },
			`"output_buffer_size":64`:      func(n *negotiated) { n.OutputBufferSize = 64 },
			`"output_buffer_timeout":-1`:   func(n *negotiated) { n.OutputBufferTimeout = 0 },
			`"output_buffer_timeout":1000`: func(n *negotiated) { n.OutputBufferTimeout = 1000 },
		} {
			want := base
			change(&want)
			if got := negotiate(l.Dial(), fields); got != want {
				t.Errorf("%s: got %+v, want %+v", fields, got, want)
			}
		}
		p := l.Dial(testkit.Identify(`"feature_negotiation":true,"snappy":true,"deflate":true`))
		p.Want("E_IDENTIFY_FAILED cannot enable both deflate and snappy compression")
		p.WantClosed()
		for fields, want := range map[string]string{
			`"heartbeat_interval":999`:      "heartbeat interval (999) is invalid",
			`"heartbeat_interval":-2`:       "heartbeat interval (-2) is invalid",
			`"heartbeat_interval":60001`:    "heartbeat interval (60001) is invalid",
			`"output_buffer_timeout":24`:    "output buffer timeout (24) is invalid",
			`"output_buffer_timeout":30001`: "output buffer timeout (30001) is invalid",
			`"output_buffer_size":63`:       "output buffer size (63) is invalid",
			`"output_buffer_size":65537`:    "output buffer size (65537) is invalid",
			`"sample_rate":100`:             "sample rate (100) is invalid",
			`"sample_rate":-1`:              "sample rate (-1) is invalid",
			`"msg_timeout":999`:             "msg timeout (999) is invalid",
			`"msg_timeout":600001`:          "msg timeout (600001) is invalid",
			`"msg_timeout":-1`:              "msg timeout (-1) is invalid",
			`"msg_timeout":1e30`:            "failed to decode JSON body",
			`"client_id":7`:                 "failed to decode JSON body",
			`"client_id":`:                  "failed to decode JSON body",
		} {
			p := l.Dial(testkit.Identify(fields))
			p.Want("E_BAD_BODY IDENTIFY " + want)
			p.WantClosed()
		}
		for say, want := range map[string]string{
			"IDENTIFY\n\x00\x00\x00\x00": "E_BAD_BODY IDENTIFY invalid body size 0",
			"IDENTIFY\n\xff\xff\xff\xff": "E_BAD_BODY IDENTIFY invalid body size -1",
			"IDENTIFY\n\x7f\xff\xff\xff": "E_BAD_BODY IDENTIFY body too big 2147483647 > 5242880",
		} {
			p := l.Dial(say)
			p.Want(want)
			p.WantClosed()
		}
	})
	testkit.InLab(t, func(o *options.Options) { o.SnappyEnabled, o.DeflateEnabled = false, false }, func(l *testkit.Lab) {
		p := l.Dial()
		if n := negotiate(p, `"snappy":true,"deflate":true`); n.Snappy || n.Deflate {
			t.Errorf("negotiated what is switched off: %+v", n)
		}
		p.Say(testkit.Pub("t#ephemeral", "m"))
		p.Want("OK")
	})
}

func TestTLSRequired(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	trust := testkit.Trusting(t, a)
	for _, required := range []string{"true", "tcp-https", "false"} {
		testkit.InLab(t, func(o *options.Options) {
			o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key")
			if err := o.TLSRequired.UnmarshalText([]byte(required)); err != nil {
				t.Fatal(err)
			}
		}, func(l *testkit.Lab) {
			for _, command := range []string{"PUB", "MPUB", "DPUB", "SUB", "RDY", "FIN", "REQ", "TOUCH", "CLS", "NOP", "AUTH", "what"} {
				if required == "false" {
					continue
				}
				for _, hello := range []string{"", testkit.Identify(`"feature_negotiation":false,"tls_v1":true`)} {
					p := l.Dial(hello, command+" t c\n")
					if hello != "" {
						p.Want("OK")
					}
					p.Want("E_INVALID cannot " + command + " in current state (TLS required)")
					p.WantClosed()
				}
			}
			p := l.Dial()
			negotiate(p, `"tls_v1":true`)
			if err := handshake(p, trust); err != nil {
				t.Fatal(err)
			}
			p.Want("OK")
			p.Say(testkit.Pub("t#ephemeral", "m"))
			p.Want("OK")
		})
	}
}

func TestTLSPolicies(t *testing.T) {
	a, stranger := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	a.Leaf("client")
	stranger.Leaf("stranger")
	for _, tt := range []struct {
		name, policy string
		config       func(c *tls.Config)
		want         bool
	}{
		{"none", "", func(*tls.Config) {}, true},
		{"any is required, none shown", "require", func(*tls.Config) {}, false},
		{"any is required, a stranger's", "require", func(c *tls.Config) { c.Certificates = []tls.Certificate{stranger.Pair("stranger")} }, true},
		{"ours is required, none shown", "require-verify", func(*tls.Config) {}, false},
		{"ours is required, a stranger's", "require-verify", func(c *tls.Config) { c.Certificates = []tls.Certificate{stranger.Pair("stranger")} }, false},
		{"ours is required", "require-verify", func(c *tls.Config) { c.Certificates = []tls.Certificate{a.Pair("client")} }, true},
		{"too old", "", func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS11, tls.VersionTLS11 }, false},
		{"1.2", "", func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			trust := testkit.Trusting(t, a)
			tt.config(trust)
			testkit.InLab(t, func(o *options.Options) {
				o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.TLSClientAuthPolicy = a.File("nsqd.pem"), a.File("nsqd.key"), a.File("ca.pem"), tt.policy
			}, func(l *testkit.Lab) {
				p := l.Dial()
				negotiate(p, `"tls_v1":true`)
				if err := handshake(p, trust); err != nil {
					if tt.want {
						t.Fatal(err)
					}
					return
				}
				kind, payload, err := p.Frame() // with TLS 1.3 the client hears only now
				if ok := err == nil && kind == protocol.FrameResponse && string(payload) == "OK"; ok != tt.want {
					t.Errorf("got frame %d %q, %v; want it to work: %v", kind, payload, err, tt.want)
				}
			})
		})
	}
}

// A handshake has five seconds, with heartbeats or without.
func TestHandshakeThatStalls(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	for _, heartbeat := range []string{"1000", "-1", "0"} {
		testkit.InLab(t, func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }, func(l *testkit.Lab) {
			p, begun := l.Dial(), time.Now()
			negotiate(p, `"tls_v1":true,"heartbeat_interval":`+heartbeat)
			p.Say("\x16\x03\x01") // and no more
			if kind, payload, err := p.Frame(); err != nil || kind != protocol.FrameError || !strings.HasPrefix(string(payload), "E_IDENTIFY_FAILED IDENTIFY failed") {
				t.Errorf("got frame %d %q, %v", kind, payload, err)
			}
			testkit.Elapsed(t, begun, handshakeTimeout, "it is given up")
			p.WantClosed()
		})
	}
}

// What is no TLS, snappy or deflate ends the connection it comes on, and nothing
// else.
func TestMalformedLayers(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	garbage := []string{
		"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\xff\xff", strings.Repeat("\x00", 1000), strings.Repeat("\xff", 100_000),
		"\xff\x06\x00\x00sNaPpY\x00\xff\xff\xff" + strings.Repeat("x", 1000), // a chunk of 16 MiB
		"\xff\x06\x00\x00sNaPpY\x00\x0a\x00\x00abcd\xff\xff\xff\xff\x0fxx",   // that unfolds to 4 GiB
		"\xff\x06\x00\x00sNaPpY\x01\x08\x00\x00abcdNOP\n",                    // with a wrong checksum
		"\xff\x06\x00\x00sNaPpY\x02\x00\x00\x00", "\xff\x06\x00\x00sNaPpX",
	}
	testkit.InLab(t, func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }, func(l *testkit.Lab) {
		other := l.Consumer("t", "c", 1)
		for _, fields := range []string{`"tls_v1":true`, `"snappy":true`, `"deflate":true`} {
			for _, text := range garbage {
				p := l.Dial()
				negotiate(p, fields+`,"heartbeat_interval":1000`)
				if _, err := io.WriteString(p.Conn, text); err != nil && !errors.Is(err, os.ErrClosed) {
					t.Logf("%s: %v", fields, err)
				}
				// Some of it is only the beginning of something: then it is silence.
				if _, err := io.Copy(io.Discard, p.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%s with %.20q: the connection stays open", fields, text)
				}
				p.Conn.Close()
			}
		}
		l.Publish("t", "m")
		other.Fin(other.WantMessage("m", 1))
		synctest.Wait()
	})
}

// A few bytes that unfold to gigabytes are taken in parts, and are too long a line,
// or too large a body.
func TestDecompressionBombs(t *testing.T) {
	for _, layer := range []string{"snappy", "deflate"} {
		for name, bomb := range map[string]string{
			"line": strings.Repeat("x", 8<<20),
			"body": "PUB t\n\x7f\xff\xff\xff" + strings.Repeat("x", 8<<20),
			"NOPs": strings.Repeat("NOP\n", 2<<20),
		} {
			testkit.InLab(t, nil, func(l *testkit.Lab) {
				p := l.Dial()
				negotiate(p, fmt.Sprintf("%q:true", layer))
				var folded bytes.Buffer
				var w interface {
					io.Writer
					Flush() error
				}
				if layer == "snappy" {
					w = s2.NewWriter(&folded, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))
				} else {
					w, _ = flate.NewWriter(&folded, 9)
				}
				io.WriteString(w, bomb)
				w.Flush()
				before := testkit.Heap()
				for chunk := range slices.Chunk(folded.Bytes(), 16<<10) {
					if _, err := p.Conn.Write(chunk); err != nil {
						break
					}
					synctest.Wait()
				}
				if grown := testkit.Heap() - before; grown > 4<<20 {
					t.Errorf("%s, %s: memory has grown by %d bytes", layer, name, grown)
				}
				if name == "NOPs" {
					if _, err := p.Conn.Write(nil); err != nil {
						t.Errorf("%s: who sends many commands is closed: %v", layer, err)
					}
					return
				}
				if _, err := io.Copy(io.Discard, p.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%s, %s: the connection stays open", layer, name)
				}
			})
		}
	}
}
