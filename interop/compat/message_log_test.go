package compat

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// killedWithMessageLog returns the data directory of a killed nsqd, in which t/c has the message "before" in its
// file. Only the log has the message "logged" of the topic "other".
func killedWithMessageLog(t *testing.T) (data string, flags []string) {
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

func TestPreviousReleaseRefusesAMessageLogUntilAGracefulStop(t *testing.T) {
	_, flags := killedWithMessageLog(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, previousBin(t, "nsqd"), flags[0], "--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "was written by a later version of nsqd (format 3") {
		t.Fatalf("the previous release ended with %v:\n%s", err, out)
	}

	harness.StartNSQDWith(t, "ours", flags).MustStop()
	d := harness.StartNSQDBinary(t, previousBin(t, "nsqd"), flags[:1])
	wantDeliveredOnce(t, d, "t", "c", []string{"before"})
	wantDeliveredOnce(t, d, "other", "c", []string{"logged"})
}

func TestRedoLogOfThePreviousReleaseIsRecovered(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	data := t.TempDir()
	flags := []string{"--data-path=" + data, "--sync-every=1", "--sync-timeout=1h"}
	d := harness.StartNSQDBinary(t, previousBin(t, "nsqd"), flags)
	d.Publish("t", "logged")
	d.Kill()
	for _, suffix := range []string{"dat", "crc"} {
		if err := os.Truncate(filepath.Join(data, "t.diskqueue.000000."+suffix), 0); err != nil { // as a power failure can
			t.Fatal(err)
		}
	}

	d = harness.StartNSQDWith(t, "ours", flags)
	if entries, err := os.ReadFile(filepath.Join(data, "t.diskqueue.000000.crc")); len(entries) != 38 {
		t.Errorf("the checksum file has %d bytes, error %v; want one entry", len(entries), err)
	}
	if left, _ := filepath.Glob(filepath.Join(data, "nsqd.redo.*")); len(left) > 0 {
		t.Errorf("the start left %v", left)
	}
	wantDeliveredOnce(t, d, "t", "c", []string{"logged"})
}

func TestGracefulStopRemovesARecoveredMessageLog(t *testing.T) {
	data, flags := killedWithMessageLog(t)
	harness.StartNSQDWith(t, "ours", []string{flags[0], harness.Unsynced}).MustStop()
	if left, _ := filepath.Glob(filepath.Join(data, "nsqd.messages.*")); len(left) > 0 {
		t.Errorf("a graceful stop left %v", left)
	}
	wantDeliveredOnce(t, harness.StartNSQDWith(t, "ours", flags), "other", "c", []string{"logged"})
}

func TestMessageLogThatUpstreamHasIgnoredIsReplayed(t *testing.T) {
	data, flags := killedWithMessageLog(t)
	upstream := harness.StartNSQDWith(t, "stock", flags)
	upstream.Publish("t", "upstream")
	upstream.Publish("other", "at the position of the logged message")
	upstream.MustStop()

	d := harness.StartNSQDWith(t, "ours", flags)
	wantDeliveredOnce(t, d, "t", "c", []string{"before", "upstream"})
	wantDeliveredOnce(t, d, "other", "c", []string{"at the position of the logged message", "logged"})
	harness.NoBadFiles(t, data)
}

func TestMessageLogDoesNotRefillATopicThatUpstreamHasDeleted(t *testing.T) {
	_, flags := killedWithMessageLog(t)
	upstream := harness.StartNSQDWith(t, "stock", flags)
	harness.MustSend(t, "POST", upstream.HTTP, "/topic/delete?topic=other", "")
	upstream.MustStop()

	d := harness.StartNSQDWith(t, "ours", flags)
	d.Publish("other", "new")
	wantDeliveredOnce(t, d, "other", "c", []string{"new"})
}

func TestUpstreamFindsTheSpilledBacklogAfterACrash(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	data := t.TempDir()
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + data, "--sync-timeout=200ms"})
	d.CreateTopic("t")
	d.CreateChannel("t", "c")
	d.Publish("t", "finished")
	wantDeliveredOnce(t, d, "t", "c", []string{"finished"}) // its segment never gets a file
	d.Publish("t", "backlog")
	harness.Eventually(t, time.Minute, "the meta file counts the backlog", func() error {
		return harness.WantStoredDepth(data, "t:c", 1)
	})
	d.Kill()
	wantDeliveredOnce(t, harness.StartNSQDWith(t, "stock", []string{"--data-path=" + data}), "t", "c", []string{"backlog"})
}

func TestDamagedMessageLogLosesOnlyItsDamagedPart(t *testing.T) {
	data, flags := killedWithMessageLog(t)
	d := harness.StartNSQDWith(t, "ours", flags)
	d.Publish("other", "damaged")
	d.Publish("other", "later")
	d.Kill()
	for _, name := range []string{"nsqd.messages.0", "nsqd.messages.1"} {
		content, err := os.ReadFile(filepath.Join(data, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(data, name), bytes.ReplaceAll(content, []byte("damaged"), []byte("DAMAGED")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	d = harness.StartNSQDWith(t, "ours", flags)
	wantDeliveredOnce(t, d, "t", "c", []string{"before"})
	wantDeliveredOnce(t, d, "other", "c", []string{"logged", "later"})
	if bad, _ := filepath.Glob(filepath.Join(data, "nsqd.messages.?.bad")); len(bad) != 2 {
		t.Errorf("the start has kept %q, want both files of the log", bad)
	}
}
