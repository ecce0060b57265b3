package diskqueue

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func frameOf(message string) string {
	return string(binary.BigEndian.AppendUint32(nil, uint32(len(message)))) + message
}

func TestMessageBetweenTwoGapsIsCountedAndReturned(t *testing.T) {
	for name, tt := range map[string]struct {
		body     string
		recorded bool // the meta file has the depth
	}{
		"after a shutdown":       {"body", true},
		"after a crash":          {"body", false},
		"a body that has frames": {strings.Repeat(frameOf(nsqMessage(1, 0, 99, "inner")), 2), false},
	} {
		t.Run(name, func(t *testing.T) {
			dir, o := t.TempDir(), checksumOptions(new(reports))
			messages := nsqMessages(0, 5)
			messages[1] = nsqMessage(1e18, 0, 1, tt.body)
			q := mustOpen(t, dir, o)
			for _, m := range messages {
				must(t, q.Put([]byte(m)))
			}
			must(t, q.Close())

			edit(t, dir, q.file(0), func(b []byte) []byte {
				clear(b[:nsqFrameSize])
				clear(b[len(b)-3*nsqFrameSize:][:nsqFrameSize])
				return b
			})
			if !tt.recorded {
				must(t, os.Truncate(filepath.Join(dir, q.meta()), 0))
			}

			q = mustOpen(t, dir, o)
			got, err := q.Next(1, 1<<20)
			if err != nil || len(got) != 1 || string(got[0]) != messages[1] || q.Depth() != 2 {
				t.Fatalf("Next = %q, %v, and leaves a depth of %d; want %q and 2", got, err, q.Depth(), messages[1])
			}
			want(t, drain(t, q), messages[3:])
		})
	}
}
