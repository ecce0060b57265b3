package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// NoBadFiles fails the test if the data path contains a *.bad file, which is a disk queue file that
// nsqd found corrupt.
func NoBadFiles(t *testing.T, data string) {
	t.Helper()
	bad, err := filepath.Glob(filepath.Join(data, "*.bad"))
	if err != nil || len(bad) > 0 {
		t.Errorf("corrupt queue files: %v, %v; want none", bad, err)
	}
}

// Barrier is a command that always gets an error response on a subscribed connection. Most commands
// have no response, so the error shows that nsqd has processed all earlier commands.
const Barrier = "FIN 0123456789abcdef\n"

// StartNSQDSubject starts an nsqd with an empty data path and waits until it responds. which is
// "stock" or "ours". Apart from flags, it passes only flags that upstream NSQ supports.
func StartNSQDSubject(t testing.TB, which string, flags ...string) *Subject {
	t.Helper()
	return StartNSQDIn(t, which, t.TempDir(), flags...)
}

// StartNSQDIn is like StartNSQDSubject, but uses the data path data, which need not be empty.
func StartNSQDIn(t testing.TB, which, data string, flags ...string) *Subject {
	t.Helper()
	tcp, http := FreeAddr(t), FreeAddr(t)
	p := NewProcess(t, which+"-nsqd", NSQDBin(which), append([]string{
		"--tcp-address=" + tcp, "--http-address=" + http, "--broadcast-address=subject.example",
		"--data-path=" + data}, flags...)...)
	p.MustStart()
	Eventually(t, StartTimeout, p.Name+" listens", func() error {
		if err := p.Alive(); err != nil {
			return err
		}
		a, err := Request("GET", http, "/ping", "")
		if err != nil {
			return err
		}
		if a.Status == 403 {
			return nil // nsqd requires TLS, also for its goroutine profile
		}
		return HandlesSignals(p.Bin, http)
	})
	s := NewSubject(t, p, tcp, http)
	s.Data, s.IDs = data, make(map[string]string)
	if s.Version == "" {
		out, _ := RunToExit(t, NSQDBin(which), "--version")
		s.Version, _, _ = strings.Cut(strings.TrimPrefix(string(out), "nsqd v"), " ")
	}
	return s
}

// Show returns a frame as normalised text. For a message, it checks the timestamp and ID, describes
// any anomaly in the result, and otherwise records the ID in s.IDs.
func (s *Subject) Show(f Frame) string {
	switch f.Kind {
	case frameResponse:
		if len(f.Data) > 0 && f.Data[0] == '{' {
			return s.Normalise(f.Data)
		}
		return fmt.Sprintf("%q", f.Data)
	case FrameError:
		return fmt.Sprintf("error %q", s.namesOfIDs(string(f.Data)))
	case FrameMessage:
		stamp, attempts, id, body, err := f.Message()
		if err != nil {
			return err.Error()
		}
		if age := time.Since(stamp); age < -time.Second || age > time.Minute {
			return fmt.Sprintf("message %q with an age of %v", body, age)
		}
		if !messageID.MatchString(id) {
			return fmt.Sprintf("message %q with the id %q", body, id)
		}
		if was, known := s.IDs[body]; known && was != id && attempts > 1 {
			return fmt.Sprintf("message %q with a changed ID", body)
		}
		s.IDs[body] = id
		if len(body) > 100 {
			body = fmt.Sprintf("%s... (%d bytes)", body[:20], len(body))
		}
		return fmt.Sprintf("message %q, attempt %d", body, attempts)
	}
	return fmt.Sprintf("frame of kind %d: %q", f.Kind, f.Data)
}

// Expand replaces each <body> in text with the ID of the message that Show saw with that body.
func (s *Subject) Expand(text string) string {
	for body, id := range s.IDs {
		text = strings.ReplaceAll(text, "<"+body+">", id)
	}
	return text
}

// namesOfIDs replaces each known message ID in text with <body>. It is the inverse of Expand.
func (s *Subject) namesOfIDs(text string) string {
	for body, id := range s.IDs {
		text = strings.ReplaceAll(text, id, "<"+body+">")
	}
	return text
}

// HangUp closes the named connection. Unlike Drop, it does not wait for the daemon to notice.
func (s *Subject) HangUp(name string) {
	s.Conns[name].Close()
	delete(s.Conns, name)
}

// WithBody returns a command with a body: line, a newline, the body's 4-byte length and the body.
func WithBody(line, body string) string { return WithSize(line, int32(len(body)), body) }

// volatile lists the parts of nsqd's text responses that vary between runs, with their
// placeholders.
var volatile = []struct {
	pattern     *regexp.Regexp
	placeholder string
}{
	{regexp.MustCompile(`nsqd v\S+ \(built w/\S+\)`), "nsqd OWN VERSION"},
	{regexp.MustCompile(`(?m)^start_time .*$`), "start_time TIME"},
	{regexp.MustCompile(`(?m)^uptime .*$`), "uptime DURATION"},
	{regexp.MustCompile(`(?m)^(   (?:heap|gc|next)_\w+ *\t)\d+$`), "${1}NUMBER"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDR"},
	{regexp.MustCompile(`connected: \S+`), "connected: DURATION"},
	{regexp.MustCompile(`subject_example_\d+`), "subject_example_PORT"},
	{regexp.MustCompile(`(\[V2 [^ :]*:)\d{5} `), "${1}PORT "},
}

// PlainText normalises text that is not JSON. It replaces values that vary between runs with
// placeholders and sorts the client lines.
func (s *Subject) PlainText(text string) string {
	text = strings.NewReplacer(s.TCP, "OWN TCP ADDR", s.HTTP, "OWN HTTP ADDR").Replace(text)
	if s.Data != "" {
		text = strings.ReplaceAll(text, s.Data, "DATA PATH")
	}
	if s.IgnoreSyncing {
		text = backendDepth.ReplaceAllString(text, "")
	}
	for _, v := range volatile {
		text = v.pattern.ReplaceAllString(text, v.placeholder)
	}
	return clientLines.ReplaceAllStringFunc(text, func(lines string) string {
		return strings.Join(slices.Sorted(strings.Lines(lines)), "")
	})
}

// backendDepth matches the number of messages on disk in the text form of /stats.
var backendDepth = regexp.MustCompile(`be-depth: \d+ *`)

// clientLines matches consecutive client lines in the text form of /stats: the consumers of one
// channel, or all producers. Upstream lists them in random order.
var clientLines = regexp.MustCompile(`(?m)(^ +\[V2 .*\n)+`)

// WantStoredDepth returns an error unless the meta file of the named disk queue in dir has the given depth.
func WantStoredDepth(dir, queue string, want int) error {
	meta, err := os.ReadFile(filepath.Join(dir, queue+".diskqueue.meta.dat"))
	if err != nil {
		return err
	}
	var depth int
	if _, err := fmt.Sscanf(string(meta), "%d\n", &depth); err != nil || depth != want { // as upstream nsqd reads it
		return fmt.Errorf("the meta file has %q", meta)
	}
	return nil
}
