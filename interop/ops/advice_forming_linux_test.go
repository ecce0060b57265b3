package ops

import (
	"path/filepath"
	"regexp"
	"testing"

	"nsqraft/interop/internal/harness"
)

// adviceOnForming starts a new cluster in which n3 does not listen at its address in --initial-cluster.
func adviceOnForming(o *harness.Operator) {
	o.T.Parallel()
	c := harness.NewCluster(o.T, func(id string) string { return filepath.Join(harness.MemoryDir(o.T), id) })
	n3 := c.Nodes[2]
	n3.Args = n3.With("--raft-address="+harness.FreeAddr(o.T), "--raft-advertise="+n3.Raft)
	for _, n := range c.Nodes {
		n.MustStart()
	}
	harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	o.Lookupds = []string{n3.HTTP, c.Nodes[1].HTTP, c.Nodes[0].HTTP} // n3 does not know the cause

	o.AwaitProblem("The nsqlookupds have not formed a cluster.",
		"Start every member of --initial-cluster, and check that the members can reach each other at the addresses in that flag. Each member's --raft-address must listen there, and a firewall must allow that port.")
	cause := "waiting for n3 at " + regexp.QuoteMeta(n3.Raft)
	o.Await("status quotes the member that forms the cluster", func() (string, bool) {
		code, output := o.Status()
		return output, code == 1 && regexp.MustCompile("Member n1 reports: "+cause).MatchString(output)
	})
	wantFailure(o.T, o.Lookupds, `(?m)^fail +quorum .*`+cause, "doctor")
	wantFailure(o.T, o.Lookupds, "No cluster yet: "+cause, "cluster", "wait", "--members=3", "--timeout=3s")

	o.Restart(n3.Process, "--raft-address="+n3.Raft)
	o.AwaitHealthy()
}

// wantFailure runs an nsqctl command, which must exit with code 1 and print a match of pattern.
func wantFailure(t *testing.T, lookupds []string, pattern string, args ...string) {
	t.Helper()
	code, stdout, stderr := harness.NSQCtl(t, lookupds, args...)
	if code != 1 || !regexp.MustCompile(pattern).MatchString(stdout+stderr) {
		t.Errorf("nsqctl %v exited with %d, want 1 and %q:\n%s%s", args, code, pattern, stdout, stderr)
	}
}
