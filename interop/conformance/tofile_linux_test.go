package conformance

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestToFileRecoversFromAFullDisk fills the disk of nsq_to_file. It logs the error, requeues the
// messages, and writes all of them once space is freed. Messages that were finished earlier stay
// readable throughout.
func TestToFileRecoversFromAFullDisk(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("upstream nsq_to_file exits and relies on a supervisor")
	}
	for _, flags := range [][]string{{}, {"--gzip"}, {"WORK"}, {"--gzip", "WORK"}} {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			t.Parallel()
			volume := harness.NewTmpfs(t, "1m")
			d := startQuietNSQD(t)
			f := harness.NewToFileIn(t, volume.Dir, "ours", append([]string{"--topic=t", "--nsqd-tcp-address=" + d.TCP, "--sync-interval=20ms", "--skip-empty-files"}, flags...)...)
			f.MustStart()
			published := make(map[string]bool)
			publish := func(n int) {
				for range n {
					noise := make([]byte, 2500) // incompressible, so that it does not fit with --gzip either
					rand.Read(noise)
					body := fmt.Sprintf("message %d %x", len(published), noise)
					d.Publish("t", body)
					published[body] = true
				}
			}
			publish(20)
			harness.AwaitDrained(t, d, "t", "ours")
			f.WantRecords(published)
			before := len(published)

			free := volume.Fill()
			publish(20)
			harness.Eventually(t, 30*time.Second, "nsq_to_file logs that the disk is full", f.Logs(harness.NoSpace, 0))
			publish(20)
			time.Sleep(4 * time.Second) // covers several failed attempts
			if err := f.Alive(); err != nil {
				t.Error(err)
			}
			if left, err := harness.Backlog(d, "t", "ours"); err != nil || left < 30 {
				t.Errorf("with a full disk %d messages are left, %v; want most of 40", left, err)
			}
			readable := 0
			for body := range f.Records() {
				if published[body] {
					readable++
				}
			}
			if readable < before {
				t.Errorf("with a full disk %d messages can be read, want the %d from before", readable, before)
			}
			free()
			harness.AwaitDrained(t, d, "t", "ours")
			f.MustStop()
			f.WantRecords(published)
		})
	}
}

// TestToFilePowerCutLosesNoFinishedMessage cuts the power of nsq_to_file's disk, which discards
// unsynced changes to files and directories. As a control, the program then runs without fsync and
// must lose finished messages.
func TestToFilePowerCutLosesNoFinishedMessage(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("the test covers only nsqraft's use of fsync")
	}
	for _, flags := range [][]string{
		{"--filename-format=<TOPIC>/<DATETIME>", "--datetime-format=%Y/%M%S"},
		{"--gzip", "WORK", "--rotate-size=20000"},
	} {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			t.Parallel()
			volume := harness.NewExt4(t)
			d := startQuietNSQD(t)
			d.CreateTopic("t")
			d.CreateChannel("t", "ours")
			f := harness.NewToFileIn(t, volume.Dir, "ours", append([]string{"--topic=t", "--nsqd-tcp-address=" + d.TCP, "--sync-interval=50ms", "--consumer-opt=msg_timeout,1s"}, flags...)...)
			published := &harness.Acked{Bodies: make(map[string]bool)}
			cut := func(name string) {
				t.Helper()
				ended := make(chan struct{})
				var producer sync.WaitGroup
				producer.Go(func() { publishBatches(t, d, name, published, ended) })
				f.MustStart()
				time.Sleep(time.Duration(400+mathrand.IntN(400)) * time.Millisecond)
				f.Halt()
				err := volume.CutPower()
				close(ended)
				producer.Wait()
				f.Kill()
				if err != nil {
					t.Skipf("needs ext4: %v", err)
				}
				if err := volume.RestorePower(); err != nil {
					t.Fatal(err)
				}
				before := f.LogSize()
				f.MustStart()
				harness.AwaitDrained(t, d, "t", "ours")
				harness.Eventually(t, harness.PropagationTimeout, "nsq_to_file has installed its signal handlers", f.Logs("connecting to nsqd", before))
				f.MustStop()
			}
			for round := range 3 {
				cut(fmt.Sprint(round))
				f.WantRecords(published.Bodies)
			}

			f.Bin, f.Args = os.Args[0], append([]string{harness.WithoutSync, f.Bin}, f.Args...)
			for try := range harness.ControlTries {
				cut(fmt.Sprint("unsynced-", try))
				records, lost := f.Records(), 0
				for body := range published.Bodies {
					if records[body] == 0 {
						lost++
					}
				}
				t.Logf("without fsync: %d of %d messages lost", lost, len(published.Bodies))
				if lost > 0 {
					return
				}
			}
			t.Error("nsq_to_file lost nothing without fsync, so the simulated power cut has no effect")
		})
	}
}
