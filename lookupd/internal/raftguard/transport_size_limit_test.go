package raftguard_test

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/raftguard"
)

// throttled is a stream that is limited to rate bytes per second.
type throttled struct {
	stream
	rate int
}

func (s throttled) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.stream.Dial(address, timeout)
	return &throttledConn{Conn: c, rate: s.rate}, err
}

type throttledConn struct {
	net.Conn
	rate     int
	deadline time.Time
}

func (c *throttledConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

func (c *throttledConn) Write(p []byte) (int, error) {
	takes := time.Duration(len(p)) * time.Second / time.Duration(c.rate)
	if left := time.Until(c.deadline); left < takes {
		time.Sleep(left)
		return 0, os.ErrDeadlineExceeded
	}
	time.Sleep(takes)
	return c.Conn.Write(p)
}

// On a slow link, a peer receives all entries in small requests. On a fast link, requests stay
// large even if the peer's disk is slow.
func TestRequestSizeAdaptsToTheLinksBandwidth(t *testing.T) {
	for _, tt := range []struct {
		name     string
		rate     int // bytes per second
		write    time.Duration
		requests int // the maximum, for 200 entries of 60 KiB
		within   time.Duration
	}{
		{"1 Mbit/s", 125 << 10, 0, 200, 105 * time.Second},
		{"12 Mbit/s", 1500 << 10, 0, 45, 9 * time.Second},
		{"1 Gbit/s", 125 << 20, 0, 12, time.Second},
		{"1 Gbit/s to a disk that takes 1.2 s for a write", 125 << 20, 1200 * time.Millisecond, 12, 15 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const entries, size = 200, 60 << 10
				network := nsqtest.NewNetwork()
				n2 := newTransport(t, network, "n2")
				got := 0
				scripted(t, n2, func(req *raft.AppendEntriesRequest) (any, error) {
					got += len(req.Entries)
					time.Sleep(tt.write)
					return &raft.AppendEntriesResponse{Success: true}, nil
				})
				n1 := raftguard.NewTransport("n1", throttled{listen(t, network, "n1"), tt.rate}, nil, hclog.NewNullLogger())
				defer n1.Close()
				n1.NoteDisk("n2", tt.write)
				begun, requests := time.Now(), 0
				for got < entries {
					// Like Raft, offer at most 64 of the remaining entries.
					req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: uint64(got)}
					for range min(64, entries-got) {
						req.Entries = append(req.Entries, &raft.Log{Data: make([]byte, size)})
					}
					before := got
					var resp raft.AppendEntriesResponse
					if err := n1.AppendEntries("n2", address("n2"), req, &resp); err != nil {
						t.Fatalf("after %d entries: %v", got, err)
					}
					if len(req.Entries) != got-before {
						t.Fatalf("the request has %d entries after the call, want the %d that were sent", len(req.Entries), got-before)
					}
					requests++
				}
				if took := time.Since(begun); requests > tt.requests || took > tt.within {
					t.Errorf("%d requests in %v, want at most %d in %v", requests, took, tt.requests, tt.within)
				}
			})
		})
	}
}

// The link and the peer's disk are both slow.
func TestSnapshotOnASlowLinkDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		n2 := newTransport(t, network, "n2")
		done := make(chan struct{})
		defer func() { <-done }()
		go func() {
			defer close(done)
			rpc := <-n2.Consumer()
			io.Copy(io.Discard, rpc.Reader)
			time.Sleep(5 * time.Second)
			rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
		}()
		n1 := raftguard.NewTransport("n1", throttled{listen(t, network, "n1"), 125 << 10}, nil, hclog.NewNullLogger())
		defer n1.Close()
		const size = 4 << 20
		req := &raft.InstallSnapshotRequest{Term: 1, Size: size}
		var resp raft.InstallSnapshotResponse
		if err := n1.InstallSnapshot("n2", address("n2"), req, &resp, io.LimitReader(zeros{}, size)); err != nil || !resp.Success {
			t.Errorf("got %+v, %v, want success", resp, err)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }
