package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

func TestClusterStatusShowsTheSkewOfAWrongLeaderClock(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		c := members("n1 leader up", "n2 follower up", "n3 follower up")
		c.Members[1].ClockSkewMS, c.Members[2].ClockSkewMS = -90_000, -90_000
		address := serveClusterStatus(t, func(uint64) *clusterinfo.Cluster { return c })

		var out bytes.Buffer
		runInTest(t.Context(), t, []string{"cluster", "status", "-o", "wide", "--lookupd-http-address", address}, strings.NewReader(""), &out, &out, noEnvironment)
		for _, want := range []string{`(?m)^n1 .* 90000ms `, `(?m)^n2 .* 0ms `, `(?m)^n3 .* 0ms `} {
			if !regexp.MustCompile(want).MatchString(out.String()) {
				t.Errorf("no line matches %q:\n%s", want, &out)
			}
		}
	})
}
