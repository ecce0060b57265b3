//go:build system

package queue

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/testkit"
)

// Otherwise nsqd.dat would promise checksums for the messages of that run.
func TestDisablingReplicationFailsUntilMetadataCanBeWritten(t *testing.T) {
	simulate(t, func(t *testing.T) {
		volume, r := onVolume(t, smallVolumeSize, 0), newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		bodies := r.publishSized(topic, 3, 100, 0)
		r.must(r.primary.Close())
		o := testkit.Options(t)
		volume(o)
		r.must(os.CopyFS(o.DataPath, os.DirFS(r.primary.opts.DataPath)))
		filler := filepath.Join(o.DataPath, "filler")
		if err := os.WriteFile(filler, make([]byte, smallVolumeSize), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}

		s := testkit.New(o, hclog.NewNullLogger())
		if err := s.Open(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("the start returned %v, want a full disk", err)
		}
		r.must(os.Remove(filler))
		r.must(s.Close())
		r.wantChecksumsKey(o.DataPath, "true")

		plain := r.start(inDir(o.DataPath))
		r.wantChecksumsKey(o.DataPath, "false")
		r.wantDelivered(plain, "t", "c", bodies)
	})
}
