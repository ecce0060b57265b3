package raftguard

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestSnapshotBuffersKeepTheNewestAndTheMostAdvancedTransfer(t *testing.T) {
	data := bytes.Repeat([]byte("snapshot data"), 20_000)
	var buffers snapshotBuffers
	var all []*snapshotBuffer
	received := []int{10, 200_000, 70_000, 5, 0}
	for _, n := range received {
		b := buffers.open(int64(len(data)))
		b.Write(data[:n])
		all = append(all, b)
	}

	for i, b := range all {
		for part := range slices.Chunk(data[received[i]:], 999) {
			b.Write(part)
		}
		held := len(b.chunks)
		r, err := b.take()
		if i != 1 && i != len(all)-1 {
			if held != 0 || !errors.Is(err, errSnapshotDiscarded) {
				t.Errorf("transfer %d holds %d chunks: %v, want it discarded", i, held, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("transfer %d: %v", i, err)
		}
		if got, _ := io.ReadAll(r); !bytes.Equal(got, data) || held != len(data)/snapshotChunk+1 {
			t.Errorf("transfer %d has other data: %d bytes in %d chunks", i, len(got), held)
		}
	}
}

func TestSnapshotBufferExpiresOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var buffers snapshotBuffers
		slow, silent := buffers.open(3), buffers.open(3)
		for range 3 {
			time.Sleep(snapshotSilence - time.Second)
			slow.Write([]byte{0})
		}
		if _, err := slow.take(); err != nil {
			t.Errorf("the slow transfer: %v", err)
		}
		if _, err := silent.take(); !errors.Is(err, errSnapshotDiscarded) {
			t.Errorf("the silent transfer: %v, want it discarded", err)
		}
	})
}

func TestSnapshotWithAWrongSizeIsRejected(t *testing.T) {
	for size, want := range map[int64]string{-1: "the limit is", maxSnapshotBytes + 1: "the limit is", maxSnapshotBytes: "ended after 4 bytes"} {
		transport := &Transport{gate: stallGate{log: hclog.NewNullLogger()}}
		response := make(chan raft.RPCResponse, 1)
		transport.receiveSnapshot(raft.RPC{Reader: strings.NewReader("data"), RespChan: response}, &raft.InstallSnapshotRequest{Size: size})
		if err := (<-response).Error; err == nil || !strings.Contains(err.Error(), want) || len(transport.buffers.live) > 0 {
			t.Errorf("size %d: %v with %d buffers, want an error with %q and no buffer", size, err, len(transport.buffers.live), want)
		}
	}
}
