package main

import (
	"context"
	"os"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/wire"
)

// bigFile is the script command "bigfile NAME BYTES".
func bigFile(_ *world, ts *testscript.TestScript, args []string) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.Repeat("x", n)), 0o600))
}

// messageID is the script command "messageid NSQD TOPIC CHANNEL TEXT".
func messageID(_ *world, ts *testscript.TestScript, args []string) {
	page, err := clusterinfo.NewClient(clusterinfo.Options{}).MessagePage(context.Background(), ts.Getenv(args[0]),
		clusterinfo.MessageQuery{Topic: args[1], Channel: args[2], Filter: wire.MessageFilter{Contains: args[3]}, Limit: 1})
	if ts.Check(err); len(page.Messages) == 0 {
		ts.Fatalf("no message contains %q", args[3])
	}
	ts.Setenv("ID", page.Messages[0].ID)
}
