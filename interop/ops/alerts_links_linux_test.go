package ops

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

func alertsOnLinks(d *alertTest) {
	c := harness.NewCluster(d.t, func(id string) string { return filepath.Join(harness.MemoryDir(d.t), id) })
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	filter := startSizeFilter(d.t, n3.Raft)
	n3.Args = n3.With("--raft-advertise=" + filter.address)
	for _, n := range c.Nodes {
		n.Args = n.With(fmt.Sprintf("--initial-cluster=n1=%s,n2=%s,n3=%s", n1.Raft, n2.Raft, filter.address))
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	c.Lead(n1)
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	d.awaitNoAlerts()

	for alert, largest := range map[string]int64{"NSQLookupdLinkBroken": 0, "NSQLookupdLinkStalled": 1400} {
		filter.largest.Store(largest)
		fired := fmt.Sprint(d.awaitAlerts(2*time.Minute, alert, alert))
		for _, from := range []*harness.Node{n1, n2} {
			if want := "The link from member " + from.HTTP + " to member n3 is broken."; !strings.Contains(fired, want) {
				d.t.Errorf("want %q in %s", want, fired)
			}
		}
		filter.largest.Store(math.MaxInt64)
		d.awaitNoAlerts()
	}
}

// A sizeFilter is a TCP proxy that closes a connection when its client sends too many bytes at once.
type sizeFilter struct {
	address string
	largest atomic.Int64 // bytes
}

// startSizeFilter forwards connections to target until the test ends. It has no limit at first.
func startSizeFilter(t *testing.T, target string) *sizeFilter {
	listener, err := net.Listen("tcp", harness.FreeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	f := &sizeFilter{address: listener.Addr().String()}
	f.largest.Store(math.MaxInt64)
	var wg sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { f.forward(t.Context(), client, target) })
		}
	})
	return f
}

func (f *sizeFilter) forward(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	var responses sync.WaitGroup
	defer responses.Wait()
	defer server.Close()
	responses.Go(func() {
		io.Copy(client, server)
		client.Close()
	})
	for buf := make([]byte, 64<<10); ; {
		n, err := client.Read(buf)
		if err != nil || int64(n) > f.largest.Load() {
			return
		}
		if _, err := server.Write(buf[:n]); err != nil {
			return
		}
	}
}
