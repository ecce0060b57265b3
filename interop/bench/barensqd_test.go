package main

import (
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"testing"
)

func TestBareNSQDHonoursRDYAndRequeues(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	server.Go(func() { new(bareNSQD).serve(l) })
	defer server.Wait()
	defer l.Close()
	clients, err := dialAllV2(l.Addr().String(), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer closeAllV2(clients)
	producer, consumer := clients[0], clients[1]
	for _, body := range []string{"a", "b"} {
		if err := producer.do(withBody("PUB t", []byte(body))); err != nil {
			t.Fatal(err)
		}
	}
	if err := consumer.subscribe("t", "c0", 1); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct {
		body     string
		attempts uint16
		response string
	}{{"a", 1, "REQ %s 0\n"}, {"b", 1, "FIN %s\n"}, {"a", 2, "FIN %s\n"}} {
		if kind, err := consumer.next(); err != nil || kind != frameMessage {
			t.Fatalf("frame type %d, error %v; want a message", kind, err)
		}
		attempts, id, body := binary.BigEndian.Uint16(consumer.body[8:]), string(consumer.body[10:26]), string(consumer.body[26:])
		if body != want.body || attempts != want.attempts {
			t.Fatalf("got %q in attempt %d; want %q in attempt %d", body, attempts, want.body, want.attempts)
		}
		// A message beyond the RDY count would arrive before this response.
		if err := consumer.do(withBody("IDENTIFY", []byte("{}"))); err != nil {
			t.Fatalf("with one message in flight: %v", err)
		}
		fmt.Fprintf(consumer.conn, want.response, id)
	}
}
