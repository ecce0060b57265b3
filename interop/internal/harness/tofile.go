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

// A ToFile is one nsq_to_file, stock's or ours, with a folder of its own.
type ToFile struct {
	*Process
	Dir     string // --output-dir is out in it, --work-dir, if it is asked for, work
	Channel string
}

// NewToFileIn is newToFile in a folder that is there.
func NewToFileIn(t testing.TB, dir, which string, flags ...string) *ToFile {
	t.Helper()
	bin := OurBin("nsq_to_file")
	if which == "stock" {
		bin = StockBin("nsq_to_file")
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

// Files returns what can be read of the files, by name.
func (f *ToFile) Files() map[string]string {
	f.T.Helper()
	for range 100 {
		files, err := readFiles(f.Dir)
		if err == nil {
			return files
		}
		if !errors.Is(err, fs.ErrNotExist) { // otherwise a file was moved meanwhile
			f.T.Fatal(err)
		}
	}
	f.T.Fatalf("%s changes all the time", f.Dir)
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

// readable returns what comes out of b before it is cut off, as from zcat.
func readable(b []byte) []byte {
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(z) // an error is a cut
	return text
}

// Records counts the lines of all files.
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

// WantRecords compares what was published with what was recorded at least once.
func (f *ToFile) WantRecords(published map[string]bool) {
	f.T.Helper()
	records := f.Records()
	lost, twice := 0, 0
	for body := range published {
		switch n := records[body]; {
		case n == 0:
			if lost++; lost <= 5 {
				f.T.Errorf("%q is finished and in no file", body)
			}
		case n > 1:
			twice++
		}
	}
	f.T.Logf("%d messages, %d of them more than once", len(published), twice)
	if lost > 0 {
		f.T.Errorf("%d of %d messages are lost", lost, len(published))
	}
}
