package diskqueue

import (
	"errors"
	"strings"
	"testing"
)

func TestRefusedReadKeepsTheMessageAndNoBuffer(t *testing.T) {
	for _, size := range []int{100, smallRead, 4 * windowSize} {
		q := mustOpen(t, t.TempDir(), Options{SyncEvery: -1})
		message := strings.Repeat("m", size)
		mustPut(t, q, message)

		var asked int64
		_, err := q.NextIf(1, windowSize, func(length int64) bool {
			asked = length
			return false
		})
		if !errors.Is(err, ErrNotAdmitted) || asked != int64(size) || q.Depth() != 1 {
			t.Errorf("%d bytes: refusing %d bytes returned %v, and the depth is %d", size, asked, err, q.Depth())
		}
		if kept := cap(q.window.buf) + cap(q.window.keep); kept > 0 {
			t.Errorf("%d bytes: the queue keeps buffers of %d bytes", size, kept)
		}

		got, err := q.NextIf(1, windowSize, func(int64) bool { return true })
		if err != nil || len(got) != 1 || string(got[0]) != message {
			t.Errorf("%d bytes: the admitted read returned %d messages and %v", size, len(got), err)
		}
	}
}
