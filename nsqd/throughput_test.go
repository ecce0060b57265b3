//go:build unix

package nsqd

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// BenchmarkPipelinedPUB sends pipelined PUBs of 200 bytes to one consumer over TCP, which is the workload
// with the least system time per message. It reports CPU time, which other processes disturb less than
// elapsed time.
func BenchmarkPipelinedPUB(b *testing.B) {
	benchmarkPipelinedPUB(b, testkit.OpenServer(b, testkit.Options(b)))
}

// BenchmarkPolicies is BenchmarkPipelinedPUB with dead letters, size limits and expiry, none of which is
// reached.
func BenchmarkPolicies(b *testing.B) {
	for _, overflow := range []policy.Overflow{policy.Reject, policy.DropOldest} {
		b.Run(string(overflow), func(b *testing.B) {
			s := testkit.OpenServer(b, testkit.Options(b))
			testkit.ReceivePolicies(b, s, policy.Policy{
				Selector: testkit.On("t", ""), MaxAttempts: 5, DeadLetterTopic: "dead", MaxAge: policy.Duration(time.Hour),
				MaxDepth: 1 << 30, MaxBytes: 1 << 40, Overflow: overflow,
			})
			benchmarkPipelinedPUB(b, s)
		})
	}
}

func benchmarkPipelinedPUB(b *testing.B, s *testkit.Server) {
	const batch = 500
	connect := func(commands string) (net.Conn, *bufio.Reader) {
		conn, err := net.Dial("tcp", s.TCPAddr().String())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { conn.Close() })
		io.WriteString(conn, "  V2"+commands)
		return conn, bufio.NewReaderSize(conn, 1<<20)
	}
	next := func(r *bufio.Reader) []byte {
		head, err := r.Peek(4)
		if err != nil {
			b.Fatal(err)
		}
		frame, _ := r.Peek(4 + int(binary.BigEndian.Uint32(head)))
		r.Discard(len(frame))
		return frame[8:]
	}
	consumer, messages := connect(testkit.Sub("t", "c") + "RDY 2500\n")
	next(messages)
	producer, responses := connect("")
	publishes := []byte(strings.Repeat(testkit.Pub("t", strings.Repeat("x", 200)), batch))
	cpu := func() time.Duration {
		var u syscall.Rusage
		syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	var fins []byte
	start := cpu()
	for b.Loop() {
		var wg sync.WaitGroup
		wg.Go(func() { producer.Write(publishes) })
		fins = fins[:0]
		for range batch {
			next(responses)
			fins = append(append(append(fins, "FIN "...), next(messages)[10:protocol.HeaderSize]...), '\n')
		}
		consumer.Write(fins)
		wg.Wait()
	}
	b.ReportMetric(float64(cpu()-start)/float64(b.N*batch), "cpu-ns/msg")
}
