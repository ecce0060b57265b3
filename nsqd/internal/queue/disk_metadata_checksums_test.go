package queue

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// killedCopy returns a directory with the files that kill -9 would leave of an idle server, and closes it.
func (r *replicationRig) killedCopy(s *testServer) string {
	r.t.Helper()
	var dir string
	r.await("no file is removed during the copy", func() bool {
		dir = r.t.TempDir()
		return os.CopyFS(dir, os.DirFS(s.opts.DataPath)) == nil
	})
	r.must(s.Close())
	return dir
}

// runWithoutReplication publishes body to t:c with an nsqd that has only the queue files of dir, and kills
// it. With older, it behaves like a version that does not know checksums.
func (r *replicationRig) runWithoutReplication(dir, body string, older bool) {
	r.t.Helper()
	copyFiles := func(to, from, pattern string) {
		paths, err := filepath.Glob(filepath.Join(from, pattern))
		r.must(err)
		for _, path := range paths {
			b, err := os.ReadFile(path)
			r.must(err)
			r.must(os.WriteFile(filepath.Join(to, filepath.Base(path)), b, 0o600))
		}
	}
	o := testkit.Options(r.t)
	o.SyncEvery, o.MemQueueSize = 2500, 0
	copyFiles(o.DataPath, dir, "nsqd.dat")
	copyFiles(o.DataPath, dir, "t:c.*.dat")
	if !older {
		copyFiles(o.DataPath, dir, "*.crc")
	}
	s := openServer(r.t, o)
	topic, _ := r.queue(s, "t", "c")
	r.must(topic.Publish([][]byte{[]byte(body)}, 0))
	killed := r.killedCopy(s)
	copyFiles(dir, killed, "nsqd.dat")
	copyFiles(dir, killed, "t:c.*[0-9].dat") // without the positions, which are written later
}

func (r *replicationRig) wantChecksumsKey(dir, want string) {
	r.t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "nsqd.dat"))
	r.must(err)
	if got := strings.TrimPrefix(regexp.MustCompile(`"checksums":\w+`).FindString(string(b)), `"checksums":`); got != want {
		r.t.Errorf("nsqd.dat is %s, want the key checksums to be %q", b, want)
	}
}

func TestZeroFilledMessageSurvivesARunWithoutChecksums(t *testing.T) {
	type scenario struct{ older, newSegment, fullDisk bool }
	simulateEach(t, map[string]scenario{
		"an older version extends a segment": {older: true},
		"an older version starts a segment":  {older: true, newSegment: true},
		"this version without replication":   {},

		"0.5.0 extends a segment but cannot write nsqd.dat": {older: true, fullDisk: true},
		"0.5.0 starts a segment but cannot write nsqd.dat":  {older: true, newSegment: true, fullDisk: true},
	}, func(t *testing.T, s scenario) {
		r := newReplicatedPair(t, unsynced)
		topic, _ := r.queue(r.primary, "t", "c")
		bodies := []string{strings.Repeat("\x00", 2000)}
		if !s.newSegment {
			bodies = append(bodies, r.publishSized(topic, 3, 100, 0)...)
		}
		dir := r.primary.opts.DataPath
		r.must(r.primary.Close())
		r.wantChecksumsKey(dir, "true")
		metadata, err := os.ReadFile(filepath.Join(dir, "nsqd.dat"))
		r.must(err)
		r.runWithoutReplication(dir, bodies[0], s.older)
		r.wantChecksumsKey(dir, map[bool]string{false: "false"}[s.older])
		if s.fullDisk { // nsqd.dat requires copies.history, which version 0.5.0 has removed
			marked := strings.Replace(string(metadata), `"checksums":true`, `"checksums":true,"checksums_marker":true`, 1)
			r.must(os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(marked), 0o600))
		}

		// The second start follows a crash before the periodic write of the positions.
		noSync := func(o *options.Options) { o.SyncTimeout = 1 << 50 }
		r.primary = r.start(withReplica, unsynced, inDir(dir), noSync)
		if _, err := os.Stat(filepath.Join(dir, "t:c.diskqueue.000000.crc")); (err == nil) == s.older {
			t.Errorf("the first checksum file: %v, want it removed: %t", err, s.older)
		}
		dir = r.crash()
		r.wantChecksumsKey(dir, "true")
		r.must(r.replica.Close())
		r.primary = r.start(withReplica, unsynced, inDir(dir))
		if !r.primary.env.dir.SkipsTorn() {
			t.Fatal("the primary has forgotten its replica")
		}
		r.replica = r.start(inDir(r.replica.opts.DataPath))
		r.wantDelivered(r.primary, "t", "c", bodies)
	})
}

func TestZeroFilledMessageSurvivesInAQueueThatWasNotListed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, unsynced)
		dir, body := r.primary.opts.DataPath, strings.Repeat("\x00", 2000)
		r.must(r.primary.Close())
		r.runWithoutReplication(dir, body, false)
		r.must(os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(`{"topics":[]}`), 0o600)) // killed before the write

		r.must(r.start(withReplica, unsynced, inDir(dir)).Close())
		r.wantChecksumsKey(dir, "true")
		r.primary = r.start(withReplica, unsynced, inDir(dir))
		if !r.primary.env.dir.SkipsTorn() {
			t.Fatal("the primary has forgotten its replica")
		}
		r.queue(r.primary, "t", "c")
		r.wantDelivered(r.primary, "t", "c", []string{body})
	})
}
