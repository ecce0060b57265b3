package interop

import (
	"net"
	"net/http"
	"strings"
	"testing"
)

// Load balancers end a TCP health check with a reset.
func TestNSQDHealthCheckIsNoError(t *testing.T) {
	skipWithoutOurs(t)
	d := startNSQDOf(t, "ours")
	conn, err := net.Dial("tcp", d.tcp)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, startTimeout, "nsqd accepts", d.says("TCP: new client", 0))
	conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
	eventually(t, startTimeout, "nsqd closes", d.says("exiting ioloop", 0))
	if d.says("ERROR", 0)() == nil {
		t.Error("the health check is logged as an error")
	}
}

func TestNSQDDeniedConfigNamesTheFlag(t *testing.T) {
	skipWithoutOurs(t)
	const flag = "--allow-config-from-cidr"
	d := startNSQDWith(t, "ours", []string{flag + "=192.0.2.0/24"})
	a, err := request("PUT", d.http, "/config/log_level", "debug")
	if err != nil || a.status != http.StatusForbidden || !strings.Contains(a.header.Get("X-Nsq-Reason"), flag) {
		t.Fatalf("got %+v, %v; want 403 with a reason that names %s", a, err, flag)
	}
	eventually(t, startTimeout, "nsqd logs the denial", d.says(flag, 0))
}
