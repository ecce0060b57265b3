package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
)

// bigFile is the script command "bigfile NAME BYTES".
func bigFile(_ *world, ts *testscript.TestScript, args []string) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Repeat("x", n)), 0o600))
}

// requeue is the script command "requeue NSQD TOPIC CHANNEL N".
func (w *world) requeue(ts *testscript.TestScript, args []string) {
	n, err := strconv.Atoi(args[3])
	ts.Check(err)
	conn, err := nsqtest.Dial(w.t)(w.t.Context(), w.nsqds[args[0]].TCP)
	ts.Check(err)
	ts.Defer(func() { conn.Close() })
	ts.Check(conn.SetDeadline(time.Now().Add(nsqtest.Timeout)))
	_, err = fmt.Fprintf(conn, "  V2SUB %s %s\nRDY %d\n", args[1], args[2], n)
	ts.Check(err)
	commands := "RDY 0\n"
	for n > 0 {
		var header struct{ Size, Type uint32 }
		ts.Check(binary.Read(conn, binary.BigEndian, &header))
		frame := make([]byte, header.Size-4)
		_, err := io.ReadFull(conn, frame)
		ts.Check(err)
		if header.Type == 2 { // a message: its ID follows the timestamp and the attempts
			commands, n = commands+"REQ "+string(frame[10:26])+" 0\n", n-1
		}
	}
	_, err = io.WriteString(conn, commands)
	ts.Check(err)
}

// messageID is the script command "messageid NSQD TOPIC CHANNEL TEXT".
func messageID(w *world, ts *testscript.TestScript, args []string) {
	page, err := newTestClient(w.t).MessagePage(context.Background(), ts.Getenv(args[0]),
		clusterinfo.MessageQuery{Topic: args[1], Channel: args[2], Filter: wire.MessageFilter{Contains: args[3]}, Limit: 1})
	ts.Check(err)
	if len(page.Messages) == 0 {
		ts.Fatalf("no message contains %q", args[3])
	}
	ts.Setenv("ID", page.Messages[0].ID)
}
