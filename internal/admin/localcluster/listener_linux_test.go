package localcluster

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// The duplicate descriptor stands for the copy that a forked child holds until it calls exec.
func TestProxyRefusesWhileItsSocketIsShared(t *testing.T) {
	p := newClientProxy("n1", "127.0.0.1:0", "", nil)
	must(t, p.listen())
	defer p.close()
	addr := p.ln.Addr().String()
	duplicate, err := p.ln.(*net.TCPListener).File()
	must(t, err)
	defer duplicate.Close()

	p.refuse()
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial after refuse: got %v, want a refused connection", err)
	}
}
