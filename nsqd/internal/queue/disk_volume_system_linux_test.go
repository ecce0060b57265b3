//go:build system

package queue

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
)

// TestXFS repeats disk tests on XFS, which refuses writes while it still reports free space. It omits
// the tests that set up an exact amount of free space. It runs alone; see runAlone.
func TestXFS(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"FinishedMessagesDoNotFillTheDisk":                         TestFinishedMessagesDoNotFillTheDisk,
		"QueuesCanBePausedAndEmptiedOnAFullDisk":                   TestQueuesCanBePausedAndEmptiedOnAFullDisk,
		"ShutdownRescuesMessagesWhenFreedSpaceIsTaken":             TestShutdownRescuesMessagesWhenFreedSpaceIsTaken,
		"ShutdownLosesNothingWhileAnotherProgramKeepsWriting":      TestShutdownLosesNothingWhileAnotherProgramKeepsWriting,
		"BacklogLeavesAPartOfTheReserveToOtherTopics":              TestBacklogLeavesAPartOfTheReserveToOtherTopics,
		"PublishesBeyondTheReserveAreRefusedUntilConsumersCatchUp": TestPublishesBeyondTheReserveAreRefusedUntilConsumersCatchUp,
		"ShutdownUsesTheReserve":                                   TestShutdownUsesTheReserve,
		"RestartOnAFullDiskKeepsTheReserve":                        TestRestartOnAFullDiskKeepsTheReserve,
		"ShutdownOnAFullDiskLosesNothing":                          TestShutdownOnAFullDiskLosesNothing,
		"PublishingResumesAfterAFullDisk":                          TestPublishingResumesAfterAFullDisk,
		"ShutdownWithoutAReserveSavesTheMessagesThatFit":           TestShutdownWithoutAReserveSavesTheMessagesThatFit,
		"ReplicationLeavesTheReserveIntact":                        TestReplicationLeavesTheReserveIntact,
		"TopicBacklogDrainsOnAFullDisk":                            TestTopicBacklogDrainsOnAFullDisk,
		"FullDiskRecoversWhenAnotherProgramClosesRemovedSegments":  TestFullDiskRecoversWhenAnotherProgramClosesRemovedSegments,
		"DeadLettersLeaveACompletelyFullDisk":                      TestDeadLettersLeaveACompletelyFullDisk,
		"RedriveProceedsOnADiskFullOfDeadLetters":                  TestRedriveProceedsOnADiskFullOfDeadLetters,
		"FirstDeadLetterMovesOnceOnAFullDisk":                      TestFirstDeadLetterMovesOnceOnAFullDisk,
		"ExpiryOnAFullDiskFreesSpaceOrWaits":                       TestExpiryOnAFullDiskFreesSpaceOrWaits,
		"DeadLettersWithAConsumerLeaveAFullDisk":                   TestDeadLettersWithAConsumerLeaveAFullDisk,
	} {
		t.Run(name, test)
	}
}

// parallelOnTmpfs is t.Parallel for a test that TestXFS repeats.
func parallelOnTmpfs(t *testing.T) {
	if !usesXFS(t) {
		t.Parallel()
	}
}

// runAlone runs a program and returns its output. It panics in a parallel test.
//
// Between fork and exec, a child process has the open files of all running tests. The segments that another test
// removes meanwhile keep their disk space, and that test's simulated clock does not wait for the child.
func runAlone(t *testing.T, program string, args ...string) ([]byte, error) {
	t.Setenv("LC_ALL", "C") // Setenv refuses parallel tests
	return exec.Command(program, args...).CombinedOutput()
}

// onVolume returns options for a data path on a new file system with size free bytes. That is XFS under
// TestXFS, and otherwise a tmpfs, for which size 0 means unlimited. The reserve has little headroom, so that
// messages can fill the volume.
func onVolume(t *testing.T, size int, memQueueSize int64) func(*options.Options) {
	var dir string
	if usesXFS(t) {
		dir = mountXFS(t, int64(size))
	} else {
		dir = mountTmpfs(t, size)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the volume after the test:\n%s", describeVolume(dir))
		}
	})
	return func(o *options.Options) {
		o.SyncEvery, o.DataPath, o.MemQueueSize, o.DiskReserve = 2500, dir, memQueueSize, 64<<10
	}
}

func mountTmpfs(t *testing.T, size int) string {
	dir := t.TempDir()
	if err := syscall.Mount("nsqraft-test", dir, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("needs permission to mount: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// mountXFS returns an empty directory on XFS. The smallest such volume has 300 MiB, so a file beside the
// directory takes the space beyond size.
func mountXFS(t *testing.T, size int64) string {
	image, root := filepath.Join(mountTmpfs(t, 0), "image"), t.TempDir()
	for _, command := range [][]string{
		{"truncate", "-s", "300M", image},
		{"mkfs.xfs", "-q", image},
		{"mount", "-t", "xfs", "-o", "loop", image, root},
	} {
		out, err := runAlone(t, command[0], command[1:]...)
		if err != nil {
			t.Skipf("needs XFS: %s: %v: %s", command[0], err, out)
		}
	}
	t.Cleanup(func() { syscall.Unmount(root, syscall.MNT_DETACH) })
	dir := filepath.Join(root, "data")
	ballast, err := os.Create(filepath.Join(root, "ballast"))
	// On a nearly full volume, takeFreeSpace could not create its file.
	err = errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "other"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	defer ballast.Close()
	free, err := datadir.OS.FreeSpace(root)
	if err == nil {
		err = syscall.Fallocate(int(ballast.Fd()), 0, 0, free-size)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// enlargeVolume gives the volume of a data path from onVolume at least 64 MiB.
func enlargeVolume(t testing.TB, dir string) {
	var err error
	if usesXFS(t) {
		err = os.Truncate(filepath.Join(dir, "..", "ballast"), 0)
	} else {
		err = syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=64m")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// describeVolume lists the free space of dir, and the allocated bytes of its files. It includes the removed files
// that this process still has open.
func describeVolume(dir string) string {
	free, _ := datadir.OS.FreeSpace(dir)
	lines := []string{fmt.Sprintf("%9d bytes are free", free)}
	add := func(path, name string) {
		var info syscall.Stat_t
		if syscall.Stat(path, &info) == nil {
			lines = append(lines, fmt.Sprintf("%9d %s", info.Blocks*512, name))
		}
	}

	names, _ := datadir.Names(datadir.OS, dir)
	for _, name := range names {
		add(filepath.Join(dir, name), name)
	}

	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range descriptors {
		target, _ := os.Readlink(path)
		if filepath.Dir(target) == dir && strings.HasSuffix(target, " (deleted)") {
			add(path, filepath.Base(target))
		}
	}
	return strings.Join(lines, "\n")
}
