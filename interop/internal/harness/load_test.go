package harness

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestGapIncludesTheTimeAfterTheLastAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		l := &Load{stop: func() {}}
		expect := func(when string, want time.Duration) {
			if got := l.Gap(start); got != want {
				t.Errorf("%s: the gap is %v, want %v", when, got, want)
			}
		}
		time.Sleep(2 * time.Second)
		expect("without an acknowledgement", 2*time.Second)
		l.at = append(l.at, time.Now())
		time.Sleep(time.Second)
		expect("soon after an acknowledgement", 2*time.Second)
		time.Sleep(4 * time.Second)
		expect("long after an acknowledgement", 5*time.Second)
		l.End()
		time.Sleep(time.Minute)
		l.End()
		expect("after End", 5*time.Second)
	})
}

func TestRegisterBatchChecksResponses(t *testing.T) {
	for _, tt := range []struct {
		last             string
		failed, rejected bool
	}{{"OK", false, false}, {"PENDING", true, false}, {"E_BAD_TOPIC", true, true}} {
		client, server := net.Pipe()
		var serving sync.WaitGroup
		serving.Go(func() { io.Copy(io.Discard, server) })
		serving.Go(func() {
			for i := range registerBatchSize {
				response := "OK"
				if i == registerBatchSize-1 {
					response = tt.last
				}
				server.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
			}
		})
		err := registerBatch(client, 0)
		client.Close()
		serving.Wait()
		if (err != nil) != tt.failed || errors.Is(err, errRejected) != tt.rejected {
			t.Errorf("last response %s: got %v; want failed=%t, rejected=%t", tt.last, err, tt.failed, tt.rejected)
		}
	}
}
