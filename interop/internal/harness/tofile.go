package harness

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A ToFile is an nsq_to_file process, from upstream NSQ or from nsqraft, with its own directory.
type ToFile struct {
	*Process
	Dir     string // contains out (--output-dir) and, if requested, work (--work-dir)
	Channel string
}

// NewToFileIn prepares an nsq_to_file that writes under the existing directory dir. It does not
// start the process. which is "stock" or "ours", and is also the channel name. The flag "WORK"
// expands to --work-dir=<dir>/work.
func NewToFileIn(t testing.TB, dir, which string, flags ...string) *ToFile {
	t.Helper()
	bin := NSQRaftBin("nsq_to_file")
	if which == "stock" {
		bin = UpstreamBin("nsq_to_file")
	}
	f := &ToFile{Dir: dir, Channel: which}
	args := []string{"--output-dir=" + filepath.Join(f.Dir, "out"), "--channel=" + f.Channel}
	for _, flag := range flags {
		if flag == "WORK" {
			flag = "--work-dir=" + filepath.Join(f.Dir, "work")
		}
		args = append(args, flag)
	}
	f.Process = NewProcess(t, "nsq_to_file-"+which, bin, args...)
	return f
}

// Files returns the contents of all files under Dir, keyed by relative path. It decompresses *.gz
// files as far as they are readable.
func (f *ToFile) Files() map[string]string {
	f.T.Helper()
	for range 100 {
		files, err := readFiles(f.Dir)
		if err == nil {
			return files
		}
		if !errors.Is(err, fs.ErrNotExist) { // ErrNotExist: a file was moved during the walk, so retry
			f.T.Fatal(err)
		}
	}
	f.T.Fatalf("the files in %s were moved during each of 100 attempts to read them", f.Dir)
	return nil
}

func readFiles(dir string) (map[string]string, error) {
	files := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if strings.HasSuffix(path, ".gz") {
			b = readable(b)
		}
		name, err := filepath.Rel(dir, path)
		files[name] = string(b)
		return err
	})
	return files, err
}

// readable decompresses the gzip data b up to the first error, as zcat does.
func readable(b []byte) []byte {
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(z) // an error means that the file is truncated
	return text
}

// Records returns how often each complete line occurs in the files, keyed by the trimmed line.
func (f *ToFile) Records() map[string]int {
	f.T.Helper()
	records := make(map[string]int)
	for _, text := range f.Files() {
		for line := range strings.Lines(text) {
			if strings.HasSuffix(line, "\n") {
				records[strings.TrimSpace(line)]++
			}
		}
	}
	return records
}

// WantRecords fails the test unless every key of published is a line in the files. Duplicates are
// allowed, and their number is logged.
func (f *ToFile) WantRecords(published map[string]bool) {
	f.T.Helper()
	records := f.Records()
	lost, twice := 0, 0
	for body := range published {
		switch n := records[body]; {
		case n == 0:
			lost++
			if lost <= 5 {
				f.T.Errorf("message %q was finished, but is not in any file", body)
			}
		case n > 1:
			twice++
		}
	}
	f.T.Logf("%d messages, of which %d were written more than once", len(published), twice)
	if lost > 0 {
		f.T.Errorf("%d of %d messages are lost", lost, len(published))
	}
}
