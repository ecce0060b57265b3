package compat

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/interop/internal/harness"
)

// killedWithRedoLog returns the data directory of a killed nsqd, in which t/c has the message "before".
func killedWithRedoLog(t *testing.T) (data string, flags []string) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	data = t.TempDir()
	flags = []string{"--data-path=" + data, "--sync-every=1", "--mem-queue-size=0", "--sync-timeout=1h"}
	d := harness.StartNSQDWith(t, "ours", flags)
	d.CreateTopic("t")
	d.CreateChannel("t", "c")
	d.Publish("t", "before")
	d.MustStop() // upstream nsqd needs the meta file
	d = harness.StartNSQDWith(t, "ours", flags)
	d.Publish("other", "logged")
	d.Kill()
	return data, flags
}

func TestPreviousReleaseRecoversTheRedoLog(t *testing.T) {
	data, flags := killedWithRedoLog(t)
	if err := os.Truncate(filepath.Join(data, "other.diskqueue.000000.dat"), 0); err != nil { // as a power failure can
		t.Fatal(err)
	}
	d := harness.StartNSQDBinary(t, previousBin(t, "nsqd"), flags[:1]) // recovery does not depend on the flags
	wantDeliveredOnce(t, d, "t", "c", []string{"before"})
	wantDeliveredOnce(t, d, "other", "c", []string{"logged"})
}

func TestGracefulStopRemovesARecoveredRedoLog(t *testing.T) {
	data, flags := killedWithRedoLog(t)
	harness.StartNSQDWith(t, "ours", []string{flags[0], harness.Unsynced}).MustStop()
	if left, _ := filepath.Glob(filepath.Join(data, "nsqd.redo.*")); len(left) > 0 {
		t.Errorf("a graceful stop left %v", left)
	}
	wantDeliveredOnce(t, harness.StartNSQDWith(t, "ours", flags), "other", "c", []string{"logged"})
}

func TestStaleRedoLogKeepsTheMessagesOfUpstreamNSQD(t *testing.T) {
	_, flags := killedWithRedoLog(t)
	upstream := harness.StartNSQDWith(t, "stock", flags)
	upstream.Publish("t", "upstream")
	upstream.MustStop()
	d := harness.StartNSQDWith(t, "ours", flags)
	wantDeliveredOnce(t, d, "t", "c", []string{"before", "upstream"})
	if err := d.Logs("ignoring a stale redo log", 0)(); err != nil {
		t.Error(err)
	}
}

func TestRedoLogRestoresChecksums(t *testing.T) {
	data, flags := killedWithRedoLog(t)
	path := filepath.Join(data, "other.diskqueue.000000.crc")
	if err := os.Truncate(path, 0); err != nil { // as a power failure can
		t.Fatal(err)
	}
	harness.StartNSQDWith(t, "ours", flags)
	if entries, err := os.ReadFile(path); len(entries) != 38 {
		t.Errorf("the checksum file has %d bytes, error %v; want one entry", len(entries), err)
	}
}

func TestRedoLogKeepsPublishesToADeletedFile(t *testing.T) {
	data, flags := killedWithRedoLog(t)
	d := harness.StartNSQDWith(t, "ours", flags)
	d.Publish("busy", "first")
	if err := os.Remove(filepath.Join(data, "busy.diskqueue.000000.dat")); err != nil {
		t.Fatal(err)
	}
	d.Publish("busy", "second")
	d.MustStop()
	wantDeliveredOnce(t, harness.StartNSQDWith(t, "ours", flags), "busy", "c", []string{"first", "second"})
}
