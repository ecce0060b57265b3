package session

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/testkit"
)

func TestLastConnectionOfAnNSQDLogsUnregister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		v := newTestServer(testkit.NewRegistry())
		v.logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		for want, c := range []*client{identified(t, v, 1), identified(t, v, 1)} {
			c.Close()
			synctest.Wait()
			if got := strings.Count(log.String(), "UNREGISTER"); got != want {
				t.Fatalf("%d lines with UNREGISTER, want %d:\n%s", got, want, &log)
			}
		}
		if want := "nsqd=" + presence.Address(testkit.Producer(1)); !strings.Contains(log.String(), want) {
			t.Errorf("no line with %s in:\n%s", want, &log)
		}
	})
}
