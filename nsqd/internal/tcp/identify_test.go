package tcp

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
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
	"nsqraft/internal/testing/seeded"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// flushing is a connection that compresses and flushes each write.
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

// negotiate sends IDENTIFY and returns the response.
func negotiate(p *testkit.Peer, fields string) negotiated {
	p.T.Helper()
	p.Send(testkit.Identify(`"feature_negotiation":true,` + fields))
	kind, payload, err := p.Frame()
	var n negotiated
	if err != nil || kind != protocol.FrameResponse || json.Unmarshal(payload, &n) != nil {
		p.T.Fatalf("got frame %d %q, %v; want the negotiated features", kind, payload, err)
	}
	return n
}

// handshake upgrades the connection to TLS.
func handshake(p *testkit.Peer, config *tls.Config) error {
	conn := tls.Client(p.Conn, config)
	conn.SetDeadline(time.Now().Add(p.Timeout))
	err := conn.Handshake()
	p.Conn, p.Reader = conn, bufio.NewReader(conn)
	return err
}

// useSnappy upgrades the connection to snappy.
func useSnappy(p *testkit.Peer) {
	p.Reader = bufio.NewReader(s2.NewReader(p.Reader)) // compressed data may already be buffered
	p.Conn = flushing{p.Conn, s2.NewWriter(p.Conn, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))}
}

// useDeflate upgrades the connection to deflate.
func useDeflate(p *testkit.Peer) {
	p.Reader = bufio.NewReader(flate.NewReader(p.Reader))
	w, err := flate.NewWriter(p.Conn, 6)
	if err != nil {
		p.T.Fatal(err)
	}
	p.Conn = flushing{p.Conn, w}
}

// publishAndConsume sends small and large messages through p in both directions.
func publishAndConsume(t *testing.T, l *testkit.Lab, p *testkit.Peer) {
	t.Helper()
	large := strings.Repeat("0123456789abcdef", 20_000)
	p.Send(testkit.Pub("t", "small") + testkit.Pub("t", large) + testkit.MPub("t", "x", large, "y"))
	p.Want("OK", "OK", "OK")
	p.Send(testkit.Sub("t", "c") + "RDY 10\n")
	p.Want("OK")
	for _, body := range []string{"small", large, "x", large, "y"} {
		p.Fin(p.WantMessage(body, 1))
	}
	p.WantNone(5 * time.Minute) // heartbeats also pass through the layers
	l.Channel("t", "c")         // waits until the server is idle
}

func TestMessagesPassThroughTLSAndCompression(t *testing.T) {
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
		{"deflate above the maximum", `"deflate":true,"deflate_level":9`, false, false, true, 6},
		{"TLS and snappy", `"tls_v1":true,"snappy":true`, true, true, false, 6},
		{"TLS and deflate", `"tls_v1":true,"deflate":true,"deflate_level":3`, true, false, true, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testkit.InLab(t, func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }, func(l *testkit.Lab) {
				p := l.Dial()
				n := negotiate(p, tt.fields+`,"heartbeat_interval":60000`)
				if n.TLSv1 != tt.tls || n.Snappy != tt.snappy || n.Deflate != tt.deflated || n.DeflateLevel != tt.level {
					t.Fatalf("negotiated %+v, want %+v", n, tt)
				}
				if tt.tls {
					if err := handshake(p, trust); err != nil {
						t.Fatal(err)
					}
					p.Want("OK")
				}
				if tt.snappy {
					useSnappy(p)
					p.Want("OK")
				}
				if tt.deflated {
					useDeflate(p)
					p.Want("OK")
				}
				publishAndConsume(t, l, p)
				c := l.Channel("t", "c").Clients[0]
				if c.TLS != tt.tls || c.Snappy != tt.snappy || c.Deflate != tt.deflated {
					t.Errorf("stats: TLS %v, snappy %v, deflate %v; want %+v", c.TLS, c.Snappy, c.Deflate, tt)
				}
				if tt.tls && (c.TLSVersion != "TLS1.3" || c.CipherSuite == "") {
					t.Errorf("stats: version %q, cipher suite %q; want TLS1.3 and a suite", c.TLSVersion, c.CipherSuite)
				}
			})
		})
	}
}

func TestIdentifyNegotiatesAndValidatesFeatures(t *testing.T) {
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
		for input, want := range map[string]string{
			"IDENTIFY\n\x00\x00\x00\x00": "E_BAD_BODY IDENTIFY invalid body size 0",
			"IDENTIFY\n\xff\xff\xff\xff": "E_BAD_BODY IDENTIFY invalid body size -1",
			"IDENTIFY\n\x7f\xff\xff\xff": "E_BAD_BODY IDENTIFY body too big 2147483647 > 5242880",
		} {
			p := l.Dial(input)
			p.Want(want)
			p.WantClosed()
		}
	})
	testkit.InLab(t, func(o *options.Options) { o.SnappyEnabled, o.DeflateEnabled = false, false }, func(l *testkit.Lab) {
		p := l.Dial()
		if n := negotiate(p, `"snappy":true,"deflate":true`); n.Snappy || n.Deflate {
			t.Errorf("negotiated %+v, want no compression", n)
		}
		p.Send(testkit.Pub("t#ephemeral", "m"))
		p.Want("OK")
	})
}

func TestTLSRequiredRefusesPlainCommands(t *testing.T) {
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
			p.Send(testkit.Pub("t#ephemeral", "m"))
			p.Want("OK")
		})
	}
}

func TestClientAuthPolicyIsEnforced(t *testing.T) {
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
		{"require, no certificate", "require", func(*tls.Config) {}, false},
		{"require, untrusted certificate", "require", func(c *tls.Config) { c.Certificates = []tls.Certificate{stranger.Pair("stranger")} }, true},
		{"require-verify, no certificate", "require-verify", func(*tls.Config) {}, false},
		{"require-verify, untrusted certificate", "require-verify", func(c *tls.Config) { c.Certificates = []tls.Certificate{stranger.Pair("stranger")} }, false},
		{"require-verify, trusted certificate", "require-verify", func(c *tls.Config) { c.Certificates = []tls.Certificate{a.Pair("client")} }, true},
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
				kind, payload, err := p.Frame() // with TLS 1.3, the client sees a refusal only now
				if ok := err == nil && kind == protocol.FrameResponse && string(payload) == "OK"; ok != tt.want {
					t.Errorf("got frame %d %q, %v; want it to work: %v", kind, payload, err, tt.want)
				}
			})
		})
	}
}

// A handshake times out after five seconds, with or without heartbeats.
func TestStalledHandshakeTimesOut(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	for _, heartbeat := range []string{"1000", "-1", "0"} {
		testkit.InLab(t, func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }, func(l *testkit.Lab) {
			p, begun := l.Dial(), time.Now()
			negotiate(p, `"tls_v1":true,"heartbeat_interval":`+heartbeat)
			p.Send("\x16\x03\x01") // an incomplete record
			if kind, payload, err := p.Frame(); err != nil || kind != protocol.FrameError || !strings.HasPrefix(string(payload), "E_IDENTIFY_FAILED IDENTIFY failed") {
				t.Errorf("got frame %d %q, %v; want E_IDENTIFY_FAILED", kind, payload, err)
			}
			testkit.Elapsed(t, begun, handshakeTimeout, "the timeout")
			p.WantClosed()
		})
	}
}

// Invalid TLS, snappy or deflate data closes only its own connection.
func TestMalformedTLSOrCompressionClosesOnlyItsConnection(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	garbage := []string{
		"GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\xff\xff", strings.Repeat("\x00", 1000), strings.Repeat("\xff", 100_000),
		"\xff\x06\x00\x00sNaPpY\x00\xff\xff\xff" + strings.Repeat("x", 1000), // a chunk of 16 MiB
		"\xff\x06\x00\x00sNaPpY\x00\x0a\x00\x00abcd\xff\xff\xff\xff\x0fxx",   // a chunk that decompresses to 4 GiB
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

// Highly compressed input is decompressed in parts, so the limits on lines and bodies apply before memory grows.
func TestDecompressionUsesBoundedMemory(t *testing.T) {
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
						t.Errorf("%s: a client that sent many valid commands was disconnected: %v", layer, err)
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

// fillRandom fills b with incompressible bytes.
func fillRandom(random *rand.Rand, b []byte) {
	for i := range b {
		b[i] = byte(random.Uint32())
	}
}

// writeRecorder is a connection that keeps each write.
type writeRecorder struct {
	net.Conn
	writes [][]byte
}

func (r *writeRecorder) Write(p []byte) (int, error) {
	r.writes = append(r.writes, bytes.Clone(p))
	return len(p), nil
}

// pynsq closes its connection if a read yields no decompressed data, as a lone sync marker or stream header does.
func TestCompressedFrameIsOneWrite(t *testing.T) {
	for _, tt := range []struct {
		name       string
		upgrade    func(*client) error
		decompress func(io.Reader) io.Reader
	}{
		{"snappy", func(c *client) error { c.upgradeSnappy(); return nil }, func(r io.Reader) io.Reader { return s2.NewReader(r) }},
		{"deflate", func(c *client) error { return c.upgradeDeflate(6) }, func(r io.Reader) io.Reader { return flate.NewReader(r) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			conn := new(writeRecorder)
			c := &client{layer: conn}
			if err := tt.upgrade(c); err != nil {
				t.Fatal(err)
			}
			incompressible := make([]byte, 4000)
			fillRandom(seeded.Rand(t, 0, 0), incompressible)
			var want []byte
			for i, payload := range [][]byte{okText, incompressible, bytes.Repeat([]byte("text "), 2000), protocol.Heartbeat} {
				c.writeFrame(protocol.FrameResponse, payload)
				if len(conn.writes) != i+1 {
					t.Fatalf("%d writes for %d frames", len(conn.writes), i+1)
				}
				want = appendFrame(want, protocol.FrameResponse, payload)
				got := make([]byte, len(want))
				if _, err := io.ReadFull(tt.decompress(bytes.NewReader(bytes.Join(conn.writes, nil))), got); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("frame %d is incomplete or differs; read error: %v", i, err)
				}
			}
		})
	}
}

// pynsq closes its connection if a read completes no snappy block. It reads at most 64 KiB.
func TestEveryWriteCompletesASnappyBlock(t *testing.T) {
	random := seeded.Rand(t, 0, 0)
	for range 50 {
		conn := new(writeRecorder)
		c := &client{layer: conn}
		c.upgradeSnappy()
		payload := make([]byte, 1+random.IntN(200<<10))
		fillRandom(random, payload[:random.IntN(len(payload))]) // the rest is compressible
		c.writeFrame(protocol.FrameResponse, payload)
		var got []byte
		for i, write := range conn.writes {
			before := len(got)
			got, _ = io.ReadAll(s2.NewReader(bytes.NewReader(bytes.Join(conn.writes[:i+1], nil)))) // fails at a partial block
			if len(got) == before || len(write) > 64<<10 {
				t.Fatalf("payload of %d bytes: write %d has %d bytes and yields %d", len(payload), i, len(write), len(got)-before)
			}
		}
		if !bytes.Equal(got, appendFrame(nil, protocol.FrameResponse, payload)) {
			t.Fatalf("payload of %d bytes: the frame is incomplete or differs", len(payload))
		}
	}
}
