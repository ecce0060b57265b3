package load

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/testing/seeded"
)

// describe returns records as text, such as "1:a 3:b".
func describe(records []Record) string {
	var parts []string
	for _, r := range records {
		parts = append(parts, fmt.Sprintf("%d:%s", r.Number, r.Body))
	}
	return strings.Join(parts, " ")
}

func TestInputReturnsTheRecordsThatHaveArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		in := NewInput(r, bufio.ScanLines, 100)
		defer in.Close()
		expect := func(want string, wantErr error) {
			t.Helper()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if got, err := in.Next(ctx); describe(got) != want || err != wantErr {
				t.Errorf("Next = %q, %v; want %q, %v", describe(got), err, want, wantErr)
			}
		}

		io.WriteString(w, "a\n\n")
		io.WriteString(w, "b\nun")
		expect("1:a 3:b", nil)
		expect("", context.DeadlineExceeded)
		io.WriteString(w, "finished")
		w.Close()
		expect("4:unfinished", nil)
		expect("", io.EOF)
	})
}

func TestInputDropsARecordThatAReadErrorTruncates(t *testing.T) {
	broken := errors.New("input/output error")
	in := NewInput(io.MultiReader(strings.NewReader("a\ntrunc"), iotest.ErrReader(broken)), bufio.ScanLines, 100)
	defer in.Close()
	if got, err := in.Next(t.Context()); describe(got) != "1:a" || err != nil {
		t.Errorf("Next = %q, %v; want the first record", describe(got), err)
	}
	if _, err := in.Next(t.Context()); !errors.Is(err, broken) || err.Error() != "read record 2: input/output error" {
		t.Errorf("Next returned %v, want the read error for record 2", err)
	}
}

func TestInputReadsAheadABoundedNumberOfBytes(t *testing.T) {
	for _, length := range []int{1, 100, 100_000} {
		synctest.Test(t, func(t *testing.T) {
			const total = 8 << 20
			line := strings.Repeat("x", length) + "\n"
			r := strings.NewReader(strings.Repeat(line, total/len(line)))
			in := NewInput(r, bufio.ScanLines, total)
			defer in.Close()
			synctest.Wait()
			if read := int(r.Size()) - r.Len(); read > readAhead+2*readSize {
				t.Errorf("read %d bytes of lines of %d bytes before any was consumed", read, length)
			}
		})
	}
}

var (
	errFull     = errors.New("full")
	errTooLarge = errors.New("too large")
)

func classify(err error) Refusal {
	return map[error]Refusal{errFull: Full, errTooLarge: TooLarge}[err]
}

// Whatever the limits are, batches publish the same records as single publishes would.
func TestBatcherPublishesEachRecordOnceAndInOrder(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		maxMessage := rapid.IntRange(1, 70).Draw(t, "max-msg-size")
		maxBody := rapid.IntRange(1, 3000).Draw(t, "max-body-size")
		maxDepth := rapid.IntRange(1, 100).Draw(t, "max-depth")
		var records []Record
		for i, length := range rapid.SliceOfN(rapid.IntRange(1, 50), 1, 200).Draw(t, "lengths") {
			records = append(records, Record{i + 1, bytes.Repeat([]byte("x"), length)})
		}
		oversized := func(r Record) bool { return len(r.Body) > maxMessage }

		var stored []Record
		depth := 0
		publish := func(batch []Record) error {
			switch {
			case slices.ContainsFunc(batch, oversized), len(batch) > 1 && Size(batch) > maxBody, len(batch) > maxDepth:
				return errTooLarge
			case depth+len(batch) > maxDepth:
				return errFull
			}
			stored = append(stored, batch...)
			depth += len(batch)
			return nil
		}

		b := NewBatcher(classify)
		for rest := records; len(rest) > 0; {
			n, err := b.Send(rest, publish)
			if err == errTooLarge {
				break
			}
			if err == errFull {
				if depth != maxDepth {
					t.Fatalf("Send reports a full queue at depth %d", depth)
				}
				depth -= rapid.IntRange(1, depth).Draw(t, "consumed")
			}
			rest = rest[n:]
		}

		if i := slices.IndexFunc(records, oversized); i >= 0 {
			records = records[:i]
		}
		if describe(stored) != describe(records) {
			t.Fatalf("stored %q, want %q", describe(stored), describe(records))
		}
	})
}

func TestBatchSizeAdapts(t *testing.T) {
	records := slices.Repeat([]Record{{1, make([]byte, 1020)}}, 2*MaxRecords)
	for _, tt := range []struct {
		name        string
		took        time.Duration
		first       error // the result of the first publish
		least, most int   // of the size of the last batch
	}{
		{"fast network", time.Millisecond, nil, maxBytes - 1024, maxBytes},
		{"slow network", time.Second, nil, initialBytes - 1024, initialBytes},
		{"queue was full", time.Millisecond, errFull, maxBytes - 1024, maxBytes},
		{"batch was too large", time.Millisecond, errTooLarge, initialBytes / 4, initialBytes / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, next, size := NewBatcher(classify), tt.first, 0
			for range 30 {
				b.Send(records, func(batch []Record) (err error) {
					time.Sleep(tt.took)
					size, err, next = Size(batch), next, nil
					return err
				})
			}
			if size < tt.least || size > tt.most {
				t.Errorf("%s: batches have %d bytes, want %d to %d", tt.name, size, tt.least, tt.most)
			}
		})
	}
}

func TestProgressDescribesEveryRecord(t *testing.T) {
	for progress, want := range map[Progress]string{
		{0, 0}: "no line was published",
		{0, 1}: "no line was acknowledged; line 1 may have been published; no later line was published",
		{1, 0}: "line 1 was acknowledged; no later line was published",
		{5, 3}: "lines 1 to 5 were acknowledged; no later line was published",
		{5, 9}: "lines 1 to 5 were acknowledged; lines 6 to 9 may have been published; no later line was published",
	} {
		if got := progress.Describe("line"); got != want {
			t.Errorf("%+v: got %q, want %q", progress, got, want)
		}
	}
}
