package datapath

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nsqraft/nsqd/internal/datadir"
)

// The data directory is listed once at the start, for all queues. A listing for each queue would take
// quadratic time.

// segmentFileName matches a segment of a disk queue, its checksum file or its gap file.
var segmentFileName = regexp.MustCompile(`^(.+)\.diskqueue\.(\d{6,18})\.(dat|crc|gaps)$`)

// temporaryFileName matches nsqd's temporary files that have a random number, and are therefore never
// reused. It is narrow, because the data directory may be the working directory of other programs.
var temporaryFileName = regexp.MustCompile(`^(nsqd\.(dat|members\.json|policies\.json|probe)|copies\.history|.+\.(bookmarks|deferred|diskqueue\.meta|obsolete|read|state)\.dat)\.\d+\.tmp$`)

// ownFileName matches the files and directories of nsqd, including temporary and preserved ones.
var ownFileName = regexp.MustCompile(`^(nsqd|copies)\.|^replicas$|\.(diskqueue\.|(deferred|origins|read|state)\.dat)`)

// IsOwnFile reports whether an entry of the data directory belongs to nsqd. The directory may be shared, such as /tmp.
func IsOwnFile(name string) bool { return ownFileName.MatchString(name) }

// legacyBookmarksSuffix names a file of version 0.6.0 with the positions of a channel's ready messages. Their
// records are in the disk queue, so the file is not needed.
const legacyBookmarksSuffix = ".bookmarks.dat"

// dataFiles are the files of the disk queues at the start.
type dataFiles struct {
	segments  map[string][]int64 // numbers, by queue
	checksums []string           // paths
	names     []string           // of all files, sorted
	err       error              // not nil if the directory could not be listed
}

// listFiles lists the data directory. It removes the temporary files, and the checksum and gap files that have no
// segment. A crash leaves them behind, and so does a version of nsqd that does not know them. No queue
// is open yet.
func (d *Directory) listFiles() dataFiles {
	dir := filepath.Clean(d.opts.DataPath)
	names, err := datadir.Names(d.fs, dir)
	if err != nil {
		d.log.Warn("cannot list the data directory to remove unused files", "err", err)
		return dataFiles{err: err}
	}
	slices.Sort(names)

	files := dataFiles{segments: make(map[string][]int64), names: names}
	for _, name := range names {
		if strings.HasSuffix(name, ".tmp") && temporaryFileName.MatchString(name) {
			d.removeUnused(filepath.Join(dir, name))
		}
		if queue, ok := strings.CutSuffix(name, legacyBookmarksSuffix); ok && strings.Contains(queue, ":") {
			d.removeUnused(filepath.Join(dir, name))
		}

		parts := segmentFileName.FindStringSubmatch(name)
		if parts == nil {
			continue
		}
		if kind := parts[3]; kind == "dat" {
			number, _ := strconv.ParseInt(parts[2], 10, 64) // cannot fail for 18 digits
			files.segments[parts[1]] = append(files.segments[parts[1]], number)
		} else if _, used := slices.BinarySearch(names, strings.TrimSuffix(name, kind)+"dat"); !used {
			d.removeUnused(filepath.Join(dir, name))
		} else if kind == "crc" {
			files.checksums = append(files.checksums, filepath.Join(dir, name))
		}
	}
	return files
}

// MayHaveFile reports whether the data directory may have a file with this name. While the stored queues
// are loaded, the listing answers that, which saves each queue a failed system call per optional file.
func (d *Directory) MayHaveFile(name string) bool {
	files := d.loading.Load()
	if files == nil || files.err != nil {
		return true
	}
	_, found := slices.BinarySearch(files.names, name)
	if !found && d.messages != nil {
		_, found = d.messages.Recorded(d.Path(name))
	}
	return found
}

// HadFiles reports whether the listing at the start had a file of the named queue. It is false once the stored queues
// are loaded.
func (d *Directory) HadFiles(queue string) bool {
	files := d.loading.Load()
	if files == nil {
		return false
	}
	next, _ := slices.BinarySearch(files.names, queue+".")
	return next < len(files.names) && strings.HasPrefix(files.names[next], queue+".")
}

func (d *Directory) removeUnused(path string) {
	if err := d.fs.Remove(path); err != nil {
		d.log.Warn("cannot remove an unused file", "err", err)
	}
}
