package report

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// logsDir is the subdirectory of a run that contains a NAME.log for each daemon.
	logsDir = "nodes"
	// logStamp is the layout of the timestamp that follows the program name in a log line.
	logStamp = "2006/01/02 15:04:05.000000"
	// A log line that contains a mentioned name is included if it is within mentionedLogWindow of a
	// mentioned time. Any other line that is not about a client is included within otherLogWindow.
	mentionedLogWindow = 5 * time.Second
	otherLogWindow     = time.Second
)

// nodeLogs reads the daemon logs of a run.
type nodeLogs struct {
	dir     string
	started time.Time // of the run
	known   map[string][]logSecond
}

// A logSecond is the byte range of the lines that a daemon logged in one second.
type logSecond struct {
	at       time.Duration // offset of its first line from the start of the run, minus a second
	from, to int64
}

func newNodeLogs(dir string, started time.Time) *nodeLogs {
	return &nodeLogs{dir: filepath.Join(dir, logsDir), started: started, known: make(map[string][]logSecond)}
}

func (l *nodeLogs) file(node string) string { return filepath.Join(l.dir, node+".log") }

// stampOf returns the timestamp of a log line as an offset from the start of the run.
func (l *nodeLogs) stampOf(line []byte) (time.Duration, bool) {
	_, rest, found := bytes.Cut(line, []byte("] "))
	if !found || len(rest) < len(logStamp) {
		return 0, false
	}
	t, err := time.ParseInLocation(logStamp, string(rest[:len(logStamp)]), l.started.Location())
	return t.Sub(l.started), err == nil
}

// seconds returns the index of a node's log, and builds it on first use. It returns nil if the
// log cannot be read.
func (l *nodeLogs) seconds(node string) []logSecond {
	all, ok := l.known[node]
	if ok {
		return all
	}

	f, err := os.Open(l.file(node))
	if err != nil {
		l.known[node] = nil
		return nil
	}
	defer f.Close()

	r := bufio.NewReaderSize(f, 64<<10)
	last := ""
	offset := int64(0)
	for {
		line, err := r.ReadSlice('\n')
		begins := err == nil || errors.Is(err, io.EOF)
		// Compare the timestamp before parsing it, because most lines share their second.
		if _, rest, found := bytes.Cut(line, []byte("] ")); begins && found && len(rest) > len(logStamp) && string(rest[:19]) != last {
			if t, ok := l.stampOf(line); ok {
				last = string(rest[:19])
				if n := len(all); n > 0 {
					all[n-1].to = offset
				}
				all = append(all, logSecond{at: t - time.Second, from: offset})
			}
		}
		offset += int64(len(line))
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			break
		}
	}

	if n := len(all); n > 0 {
		all[n-1].to = offset
	}
	l.known[node] = all
	return all
}

// ofClients are substrings of the numerous log lines about a single client's connection or
// registration.
var ofClients = [][]byte{[]byte("lient("), []byte("CLIENT("), []byte("PROTOCOL("), []byte("DB: ")}

// about returns up to maxOfAKind lines of a node's log that are nearest to one of times. It
// selects lines that contain one of names, and very close lines that are not about a client.
func (l *nodeLogs) about(node string, times []time.Duration, names []string) []line {
	f, err := os.Open(l.file(node))
	if err != nil {
		return nil
	}
	defer f.Close()

	distance := func(t time.Duration) time.Duration {
		best := time.Duration(1<<63 - 1)
		for _, m := range times {
			best = min(best, (t - m).Abs())
		}
		return best
	}
	type found struct {
		distance time.Duration
		line     line
	}

	var all []found
	for _, s := range l.seconds(node) {
		if distance(s.at) > mentionedLogWindow+2*time.Second {
			continue
		}
		content := make([]byte, s.to-s.from)
		if _, err := f.ReadAt(content, s.from); err != nil {
			break // the log was truncated
		}

		for text := range bytes.Lines(content) {
			t, ok := l.stampOf(text)
			d := distance(t)
			names := slices.ContainsFunc(names, func(name string) bool { return bytes.Contains(text, []byte(name)) })
			client := slices.ContainsFunc(ofClients, func(word []byte) bool { return bytes.Contains(text, word) })
			relevant := names || (!client && d <= otherLogWindow)
			if !ok || d > mentionedLogWindow || !relevant {
				continue
			}
			_, rest, _ := strings.Cut(string(text), "] ")
			all = append(all, found{d, line{
				time: t, At: at(sec(t)), Node: oneLine(node), What: "log", Outcome: oneLine(rest[len(logStamp):]), Class: "log",
			}})
		}
	}

	slices.SortStableFunc(all, func(a, b found) int { return cmp.Compare(a.distance, b.distance) })
	var lines []line
	for _, x := range all[:min(len(all), maxOfAKind)] {
		lines = append(lines, x.line)
	}
	return lines
}
