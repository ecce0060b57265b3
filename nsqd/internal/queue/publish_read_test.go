package queue

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// readMPUB returns the bodies that ReadBatch reads with these bounds.
func readMPUB(r *bufio.Reader, _, maxBody, maxMessage int) ([][]byte, error) {
	s, err := ReadBatch(r, &options.Options{MaxBodySize: int64(maxBody), MaxMsgSize: int64(maxMessage)})
	return bodies(s), err
}

func bodies(s *Batch) (all [][]byte) {
	if s == nil {
		return nil
	}
	for _, p := range s.chunks {
		for _, m := range p.unpacked() {
			all = append(all, m.Body)
		}
	}
	return all
}

// Any input is either refused, or starts with the MPUB encoding of the decoded messages.
func FuzzMPUBBody(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(testkit.MPubBody("a"))
	f.Add(testkit.MPubBody("a", "bb", strings.Repeat("c", 1000)))
	f.Add(testkit.MPubBody("")[:6])
	f.Add([]byte("\x00\x00\x00\x01\xff\xff\xff\xff"))
	f.Add([]byte("\x7f\xff\xff\xff\x00\x00\x00\x01a"))
	f.Fuzz(func(t *testing.T, body []byte) {
		const most = 1 << 10
		got, err := ReadBatch(bufio.NewReader(bytes.NewReader(body)), &options.Options{MaxBodySize: 1 << 20, MaxMsgSize: most})
		if err != nil {
			if e, ok := errors.AsType[*wire.Error](err); !ok || (e.Code != "E_BAD_BODY" && e.Code != "E_BAD_MESSAGE") {
				t.Fatalf("got the error %v, want E_BAD_BODY or E_BAD_MESSAGE", err)
			}
			return
		}
		if !bytes.HasPrefix(body, testkit.MPubBody(testkit.Texts(bodies(got))...)) {
			t.Fatalf("the messages %q do not encode to a prefix of %q", bodies(got), body)
		}
		for _, b := range bodies(got) {
			if len(b) == 0 || len(b) > most || cap(b) != len(b) {
				t.Fatalf("a message has length %d and capacity %d, want equal values within the limit", len(b), cap(b))
			}
		}
	})
}

func TestSplitLinesSkipsEmptyLinesAndLimitsTheirSize(t *testing.T) {
	tests := []struct {
		body string
		want []string
		err  error
	}{
		{"", nil, nil},
		{"\n\n\n", nil, nil},
		{"a", []string{"a"}, nil},
		{"a\n", []string{"a"}, nil},
		{"a\n\nb\r\n\x00", []string{"a", "b\r", "\x00"}, nil},
		{"0123456789\n", []string{"0123456789"}, nil},
		{"a\n0123456789a\n", nil, ErrMessageTooLarge},
	}
	for _, tt := range tests {
		got, err := SplitLines([]byte(tt.body), 10)
		if (err != error(tt.err) && (err != nil || tt.err != nil)) || !slices.Equal(testkit.Texts(bodies(got)), tt.want) {
			t.Errorf("%q: got %q, %v, want %q, %v", tt.body, bodies(got), err, tt.want, tt.err)
		}
	}
}

// A retained line keeps only one bounded chunk alive, however long the body is. Chunks are mostly full.
func TestLinesShareChunks(t *testing.T) {
	for _, line := range []int{1, 100, 5000, protocol.BodyChunk - 1, protocol.BodyChunk, protocol.BodyChunk + 1, 3 * protocol.BodyChunk} {
		var body []byte
		var want []string
		for len(body) < 10*protocol.BodyChunk {
			want = append(want, strings.Repeat(string(rune('a'+len(want)%26)), line))
			body = append(append(body, want[len(want)-1]...), '\n')
		}
		got, err := SplitLines(body, 4*protocol.BodyChunk)
		if err != nil || !slices.Equal(testkit.Texts(bodies(got)), want) {
			t.Errorf("lines of %d bytes: got %d, %v, want %d", line, got.count, err, len(want))
		}
		for _, p := range got.chunks {
			if size := cap(p.frames); size > max(protocol.BodyChunk, frameHeader+line) || (len(p.frames) < size*7/8 && len(p.frames) < size-frameHeader-line) {
				t.Errorf("lines of %d bytes: a chunk uses %d of %d bytes, want a bounded and mostly full chunk", line, len(p.frames), size)
			}
		}
	}
}

// Bodies near the size of a chunk or buffer are decoded intact, and appending to one does not overwrite
// another.
func TestMPUBDecodesBodiesOfAnySize(t *testing.T) {
	sizes := rapid.OneOf(rapid.IntRange(1, 300), rapid.SampledFrom([]int{protocol.ReadBuffer - 4, protocol.ReadBuffer, protocol.BodyChunk - 8, protocol.BodyChunk - 4, protocol.BodyChunk - 1, protocol.BodyChunk, protocol.BodyChunk + 1, 2*protocol.BodyChunk + 3, 4 * protocol.BodyChunk, 5*protocol.BodyChunk + 1}))
	seeded.Check(t, func(t *rapid.T) {
		var bodies []string
		b := binary.BigEndian.AppendUint32(nil, 0)
		for i, n := range rapid.SliceOfN(sizes, 1, 12).Draw(t, "sizes") {
			body := strings.Repeat(string(rune('a'+i)), n)
			bodies = append(bodies, body)
			b = append(b, testkit.Sized(body)...)
		}
		binary.BigEndian.PutUint32(b, uint32(len(bodies)))
		r := bufio.NewReaderSize(bytes.NewReader(append(bytes.Clone(b), "NOP\n"...)), protocol.ReadBuffer)
		got, err := readMPUB(r, len(b), 5<<20, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if rest, err := r.ReadString('\n'); rest != "NOP\n" {
			t.Fatalf("the body is followed by %q, %v; want the next command", rest, err)
		}
		for i := range got {
			_ = append(got[i], "overwritten"...)
		}
		if !slices.Equal(testkit.Texts(got), bodies) {
			t.Fatalf("the %d decoded bodies differ from the sent ones", len(got))
		}
	})
}
