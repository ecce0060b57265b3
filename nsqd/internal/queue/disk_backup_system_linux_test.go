//go:build system

package queue

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The test is not parallel, because it starts programs.
func TestManualsBackupHasTheRescuedMessages(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/backups.md")
	if err != nil {
		t.Fatal(err)
	}
	archive := regexp.MustCompile(`tar -C \S+ -czf .+`).FindString(string(page))
	extractions := slices.Compact(regexp.MustCompile(`tar -C \S+ -xzf .+`).FindAllString(string(page), -1))
	if archive == "" || len(extractions) == 0 {
		t.Fatal("the manual lacks the tar commands")
	}

	// The messages stay in the reserve's file if even a new name needs space, as on XFS.
	for _, file := range []string{"nsqd.rescued.dat", "nsqd.reserve"} {
		t.Run(file, func(t *testing.T) {
			home, want := t.TempDir(), sortedNumbers(0, 100)
			run := func(command, lib string) {
				command = strings.NewReplacer("/var/lib", lib, "/root", home).Replace(command)
				if output, err := runAlone(t, "bash", "-c", command); err != nil {
					t.Fatalf("%s: %v\n%s", command, err, output)
				}
			}

			original := t.TempDir()
			inLab(t, onSharedVolume(t), func(l *lab) {
				r, dir := newDeliveryRig(l, 0), l.opts.DataPath
				l.Publish("t", want...)
				l.loseReserveSlack()
				l.Shutdown()
				r.check(os.Remove(filepath.Join(dir, "other")))
				r.check(os.Rename(filepath.Join(dir, "nsqd.rescued.dat"), filepath.Join(dir, file)))
				r.check(os.CopyFS(filepath.Join(original, "nsqd"), os.DirFS(dir)))
			})
			run(archive, original)

			for _, extract := range extractions {
				restored := t.TempDir()
				run(extract, restored)
				inLab(t, inDir(filepath.Join(restored, "nsqd")), func(l *lab) {
					if got := slices.Sorted(slices.Values(l.bodies("t", "c"))); !slices.Equal(got, want) {
						t.Errorf("%s restores %d of %d messages", extract, len(got), len(want))
					}
				})
			}
		})
	}
}
