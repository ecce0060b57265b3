package nsqd

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/nsqtest"
	"nsqraft/internal/wire"
)

// logged is what has been logged.
type logged struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

var eventually = nsqtest.Poll{Timeout: 10 * time.Second, Interval: 5 * time.Millisecond}.Until

// roundTrip stands in for the network of an HTTP client.
type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func respond(code int, body string) (*http.Response, error) {
	return &http.Response{StatusCode: code, Status: http.StatusText(code), Body: io.NopCloser(strings.NewReader(body))}, nil
}

// acceptAsLookupd accepts the lab's link as an upstream nsqlookupd that answers OK to every command.
func (l *lab) acceptAsLookupd(addr string) {
	l.t.Helper()
	ln, err := l.network.Listen(addr)
	if err != nil {
		l.t.Fatal(err)
	}
	conn, err := ln.Accept()
	if err != nil {
		l.t.Fatal(err)
	}
	go func() {
		for r := bufio.NewReader(conn); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			answer := "OK"
			if line == "  V1IDENTIFY\n" {
				wire.ReadBody(r, 1<<16)
				answer = `{"tcp_port":4160,"http_port":4161,"version":"1.3.0","broadcast_address":"lookupd"}`
			}
			conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
		}
	}()
}
