package api

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/testkit"
)

// bareHandler writes body with the headers of every JSON response.
func bareHandler(body []byte) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Type", "application/json; charset=utf-8")
		h.Set("X-Nsq-Content-Type", "nsq; version=1.0")
		if len(body) > 2048 {
			h.Set("Content-Length", strconv.Itoa(len(body)))
		}
		w.Write(body)
	})
}

// fillMany registers nsqds × topics, each topic with two channels.
func fillMany(b *testing.B, nsqds, topics int) *testkit.Registry {
	reg := testkit.NewRegistry()
	for i := range nsqds {
		serial := uint64(i + 1)
		reg.Apply(b, fsm.OpenSession(serial, testkit.Producer(i)))
		for j := range topics {
			topic := fmt.Sprintf("topic%d", j)
			reg.Apply(b, fsm.Register(serial, topic, "archive"))
			reg.Apply(b, fsm.Register(serial, topic, "metrics"))
		}
	}
	return reg
}

// BenchmarkLookup compares /lookup with a bare handler that writes the same
// bytes, in memory and over loopback. Each topic has three producers, in a small and
// a large registry.
func BenchmarkLookup(b *testing.B) {
	for _, topics := range []int{10, 10_000} {
		reg := fillMany(b, 3, topics)
		reg.Fresh.LastContact = 3 * time.Millisecond
		_, handler := newTestAPI(reg)
		compare(b, fmt.Sprintf("topics=%d", topics), handler, "/lookup?topic=topic7")
	}
}

// BenchmarkNodes makes the same comparison for /nodes, with 200 nsqds of 100 topics each.
func BenchmarkNodes(b *testing.B) {
	_, handler := newTestAPI(fillMany(b, 200, 100))
	compare(b, "nsqds=200", handler, "/nodes")
}

// BenchmarkNodesAfterChange measures the first /nodes request after a change.
func BenchmarkNodesAfterChange(b *testing.B) {
	reg := fillMany(b, 200, 100)
	a, handler := newTestAPI(reg)
	w := newDiscard()
	r := httptest.NewRequest("GET", "/nodes", nil)
	for b.Loop() {
		a.nodes.newest.Store(nil)
		handler.ServeHTTP(w, r)
	}
}

func compare(b *testing.B, name string, handler http.Handler, target string) {
	first := testkit.Request(handler, "GET "+target)
	if first.Code != http.StatusOK {
		b.Fatalf("%s: got %d %s, want 200", target, first.Code, first.Body)
	}
	for _, bb := range []struct {
		name    string
		handler http.Handler
	}{
		{"bare", bareHandler(first.Body.Bytes())},
		{"api", handler},
	} {
		b.Run(name+"/memory/"+bb.name, func(b *testing.B) {
			w := newDiscard()
			r := httptest.NewRequest("GET", target, nil)
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				bb.handler.ServeHTTP(w, r)
			}
		})
		b.Run(name+"/loopback/"+bb.name, func(b *testing.B) { overLoopback(b, bb.handler, target) })
	}
}

// overLoopback sends requests from eight keep-alive clients per processor. They write a
// prepared request and discard the response, so that the benchmark measures the server.
func overLoopback(b *testing.B, h http.Handler, target string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	srv := httpapi.NewServer(h, hclog.NewNullLogger(), httpapi.ServerOptions{})
	go srv.Serve(ln)
	defer srv.Close()

	request := []byte("GET " + target + " HTTP/1.1\r\nHost: x\r\n\r\n")
	b.SetParallelism(8)
	b.RunParallel(func(pb *testing.PB) {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			b.Error(err)
			return
		}
		defer conn.Close()
		responses := bufio.NewReaderSize(conn, 64<<10)
		for pb.Next() {
			if _, err := conn.Write(request); err != nil {
				b.Error(err)
				return
			}
			if err := skipResponse(responses); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// skipResponse reads one response, which must have a Content-Length.
func skipResponse(r *bufio.Reader) error {
	length := 0
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return err
			}
		}
		if len(line) == len("\r\n") {
			_, err := r.Discard(length)
			return err
		}
	}
}

type discard struct{ header http.Header }

func newDiscard() *discard                     { return &discard{make(http.Header)} }
func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}
