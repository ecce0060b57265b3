package main

import (
	"net"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// A simulatedTerminal has the descriptor of a pseudo terminal, but its data passes through a simulated
// connection, because a blocked read of the descriptor would stop the simulated clock.
type simulatedTerminal struct {
	net.Conn
	fd uintptr
}

func (s simulatedTerminal) Fd() uintptr { return s.fd }

// simulateTerminal is openTerminal for nsqtest.Simulate. Reads of keyboard fail after nsqtest.Timeout.
func simulateTerminal(t *testing.T) (keyboard net.Conn, program simulatedTerminal) {
	t.Helper()
	_, pseudo := openTerminal(t)
	listener, err := nsqtest.Listen(t)("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if keyboard, err = nsqtest.Dial(t)(t.Context(), listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	keyboard.SetReadDeadline(time.Now().Add(nsqtest.Timeout))
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return keyboard, simulatedTerminal{conn, pseudo.Fd()}
}
