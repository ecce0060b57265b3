package conformance

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// Load balancers end a TCP health check with a reset.
func TestNSQDDoesNotLogAHealthCheckAsAnError(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	d := harness.StartNSQDOf(t, "ours")
	conn, err := net.Dial("tcp", d.TCP)
	if err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.StartTimeout, "nsqd accepts", d.Logs("TCP: new client", 0))
	conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
	harness.Eventually(t, harness.StartTimeout, "nsqd closes", d.Logs("exiting ioloop", 0))
	if d.Logs("ERROR", 0)() == nil {
		t.Error("the health check is logged as an error")
	}
}

func TestNSQDDeniedConfigNamesTheFlag(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	const flag = "--allow-config-from-cidr"
	d := harness.StartNSQDWith(t, "ours", []string{flag + "=192.0.2.0/24"})
	a, err := harness.Request("PUT", d.HTTP, "/config/log_level", "debug")
	if err != nil || a.Status != http.StatusForbidden || !strings.Contains(a.Header.Get("X-Nsq-Reason"), flag) {
		t.Fatalf("got %+v, %v; want 403 with a reason that names %s", a, err, flag)
	}
	harness.Eventually(t, harness.StartTimeout, "nsqd logs the denial", d.Logs(flag, 0))
}
