package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A storedChecksums is a channel whose queue files have checksum files.
type storedChecksums struct {
	Topic, Channel string
	Corrupt        []string // the bodies that the test damages
}

// detectCorruption changes the last byte of some bodies, which only the stored checksums can reveal. nsqd must
// deliver exactly the other messages.
func (want *storedChecksums) detectCorruption(t *testing.T, data string, queues *storedQueues) {
	segments, err := filepath.Glob(filepath.Join(data, want.Topic+":"+want.Channel+".diskqueue.[0-9]*.dat"))
	if err != nil {
		t.Fatal(err)
	}
	for _, segment := range segments {
		b, err := os.ReadFile(segment)
		if err != nil {
			t.Fatal(err)
		}
		for _, body := range want.Corrupt {
			if i := bytes.Index(b, []byte(body)); i >= 0 {
				b[i+len(body)-1]++
			}
		}
		if err := os.WriteFile(segment, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d := harness.StartNSQDWith(t, "ours", append([]string{"--data-path=" + data}, queues.Flags...))
	intact := slices.Clone(queues.Topics[want.Topic].Channels[want.Channel].Messages)
	intact = slices.DeleteFunc(intact, func(body string) bool { return slices.Contains(want.Corrupt, body) })
	wantDeliveredOnce(t, d, want.Topic, want.Channel, intact)
	harness.AwaitDrained(t, d, want.Topic, want.Channel)
}
