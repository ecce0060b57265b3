package conformance

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// runOnNSQD runs the steps and returns the transcript. At the end, it sends an unknown command on
// each open connection. The error must be the next frame, which shows that no response was left
// unread.
func (s scenario) runOnNSQD(t testing.TB, sub *harness.Subject) []string {
	t.Helper()
	var transcript []string
	for _, do := range s.steps {
		transcript = append(transcript, do(sub))
	}
	var names []string
	for name := range sub.Conns {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		transcript = append(transcript, "at the end: "+send(name, 1, "END\n")(sub))
	}
	if err := sub.Alive(); err != nil {
		t.Error(err)
	}
	return transcript
}

// send writes text to the named V2 connection, which it opens on first use, and reads the given
// number of frames. The result has the responses in order, followed by the messages sorted by body,
// because a message may overtake a response.
//
// <body> in text stands for the ID of the message with that body.
func send(name string, frames int, text string) step {
	return sendWithin(harness.ReplyTimeout, name, frames, text)
}

// sendWithin is like send, but waits up to within for each frame instead of ReplyTimeout.
func sendWithin(within time.Duration, name string, frames int, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		what := fmt.Sprintf("%s sends %s", name, quote(text))
		conn := s.Conn(name)
		_, writeErr := io.WriteString(conn, s.Expand(text))
		var responses, messages []string
		for range frames {
			f, err := harness.NextFrame(conn, within)
			if err != nil {
				responses = append(responses, harness.ClosedOr(err).Error())
				if writeErr != nil {
					responses = append(responses, harness.ClosedOr(writeErr).Error())
				}
				s.HangUp(name)
				break
			}
			if f.Kind == harness.FrameMessage {
				messages = append(messages, s.Show(f))
				continue
			}
			responses = append(responses, s.Show(f))
			if f.Fatal() {
				if f, err = harness.NextFrame(conn, within); err == nil {
					responses = append(responses, "and then", s.Show(f))
				} else {
					responses = append(responses, harness.ClosedOr(err).Error())
				}
				s.HangUp(name)
				break
			}
		}
		slices.Sort(messages)
		return what + ": " + strings.Join(append(responses, messages...), " ")
	}
}

// last writes text to the named V2 connection, closes its write side, and reads until the subject
// closes the connection.
func last(name, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		what := fmt.Sprintf("%s sends and closes %s", name, quote(text))
		conn := s.Conn(name)
		defer s.HangUp(name)
		_, writeErr := io.WriteString(conn, s.Expand(text))
		if writeErr == nil {
			conn.(*net.TCPConn).CloseWrite() // an error also fails the next read
		}
		var responses, messages []string
		for {
			f, err := harness.NextFrame(conn, harness.ReplyTimeout)
			if err != nil {
				responses = append(responses, harness.ClosedOr(err).Error())
				break
			}
			if f.Kind == harness.FrameMessage {
				messages = append(messages, s.Show(f))
			} else {
				responses = append(responses, s.Show(f))
			}
		}
		slices.Sort(messages)
		return what + ": " + strings.Join(append(responses, messages...), " ")
	}
}

// disconnect closes the named connection and waits until /stats no longer lists its client.
func disconnect(name string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		local := s.Conns[name].LocalAddr().String()
		s.HangUp(name)
		harness.Eventually(s.T, harness.ReplyTimeout, s.Name+" removes the client "+local, func() error {
			a, err := harness.Request("GET", s.HTTP, "/stats?format=json&include_mem=false", "")
			if err == nil && strings.Contains(string(a.Body), local) {
				err = fmt.Errorf("/stats: %s", a.Body)
			}
			return err
		})
		return name + " disconnects"
	}
}

// quiet waits for d and returns the frame that the named connection receives in that time, if any.
func quiet(name string, d time.Duration) step {
	return func(s *harness.Subject) string {
		f, err := harness.NextFrame(s.Conns[name], d)
		if err == nil {
			return fmt.Sprintf("%s is sent %s", name, s.Show(f))
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return name + " is sent nothing"
		}
		return fmt.Sprintf("%s: %v", name, harness.ClosedOr(err))
	}
}

// untilClosed sends nothing, like a hung client, and waits up to within for nsqd to close the
// connection. It ignores heartbeats, because their number varies.
func untilClosed(name string, within time.Duration) step {
	return func(s *harness.Subject) string {
		for deadline := time.Now().Add(within); ; {
			f, err := harness.NextFrame(s.Conns[name], time.Until(deadline))
			if err != nil {
				s.HangUp(name)
				return fmt.Sprintf("%s is idle: %v", name, harness.ClosedOr(err))
			}
			if string(f.Data) != "_heartbeat_" {
				return fmt.Sprintf("%s is idle and is sent %s", name, s.Show(f))
			}
		}
	}
}

// when waits until the normalised response to target contains text, and returns that response.
func when(target, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		var got string
		harness.Eventually(s.T, 10*time.Second, s.Name+" GET "+target, func() error {
			a, err := harness.Request("GET", s.HTTP, target, "")
			if err != nil {
				return err
			}
			got = s.Normalise(a.Body)
			if !strings.Contains(got, text) {
				return fmt.Errorf("%s, want %s in it", got, text)
			}
			return nil
		})
		return "GET " + target + ": " + got
	}
}

// raw writes text to the HTTP port and returns the status and body of the response.
func raw(text string) step {
	return func(s *harness.Subject) string {
		conn, err := net.DialTimeout("tcp", s.HTTP, harness.ReplyTimeout)
		if err != nil {
			s.T.Fatalf("dial %s: %v", s.Name, err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(harness.ReplyTimeout))
		what := fmt.Sprintf("HTTP %s", quote(text))
		go io.WriteString(conn, text) // ends with the connection; the response may precede the end of the request
		response, err := io.ReadAll(io.LimitReader(conn, harness.MaxReply))
		head, body, _ := strings.Cut(string(response), "\r\n\r\n")
		status, _, _ := strings.Cut(head, "\r\n")
		if err != nil && len(response) == 0 {
			return fmt.Sprintf("%s: %v", what, harness.ClosedOr(err))
		}
		return fmt.Sprintf("%s: %s %s", what, status, s.Normalise([]byte(body)))
	}
}

// A queueList is the part that nsqd.dat and /stats have in common. They use different keys for names.
type queueList struct {
	Topics []struct {
		Name      string `json:"name"`
		StatsName string `json:"topic_name"`
		Channels  []struct {
			Name      string `json:"name"`
			StatsName string `json:"channel_name"`
		}
	}
}

// durable returns the sorted names of the queues that are not ephemeral, as TOPIC or TOPIC:CHANNEL.
func (l queueList) durable() (names []string) {
	for _, t := range l.Topics {
		topic := cmp.Or(t.Name, t.StatsName)
		names = append(names, topic)
		for _, c := range t.Channels {
			names = append(names, topic+":"+cmp.Or(c.Name, c.StatsName))
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "#ephemeral") })
}

// checkQueuesSaved returns an error unless nsqd.dat and /stats list the same durable queues.
func checkQueuesSaved(s *harness.Subject) error {
	var served, saved queueList
	if err := harness.Get(s.HTTP, "/stats?format=json", &served); err != nil {
		return err
	}
	b, err := os.ReadFile(filepath.Join(s.Data, "nsqd.dat"))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &saved); err != nil {
		return err
	}

	if got, want := saved.durable(), served.durable(); !slices.Equal(got, want) {
		return fmt.Errorf("nsqd.dat lists %q, want %q", got, want)
	}
	return nil
}

// metadata returns nsqd.dat once it lists the current queues, because nsqd writes the file after it
// responds to a change. It treats null as [], as both implementations do.
func metadata(s *harness.Subject) string {
	s.T.Helper()
	if s.Started() {
		harness.Eventually(s.T, 10*time.Second, s.Name+" saves its queues", func() error { return checkQueuesSaved(s) })
	}

	// A further wait reveals a wrong write, such as that of an ephemeral queue.
	var last string
	for since := time.Now(); time.Since(since) < 150*time.Millisecond; time.Sleep(10 * time.Millisecond) {
		text := "no file"
		if b, err := os.ReadFile(filepath.Join(s.Data, "nsqd.dat")); err == nil {
			text = s.Normalise(bytes.ReplaceAll(b, []byte(":null"), []byte(":[]")))
		}
		if text != last {
			last, since = text, time.Now()
		}
	}
	return "nsqd.dat: " + last
}

// restart stops the subject with SIGTERM and starts it again.
func restart(s *harness.Subject) string {
	s.T.Helper()
	for name := range s.Conns {
		s.HangUp(name)
	}
	s.MustStop()
	s.MustStart()
	harness.AwaitPing(s.T, s.Process, s.HTTP)
	return "restart"
}

// quote returns text quoted, and truncated if it is long.
func quote(text string) string {
	q := fmt.Sprintf("%q", text)
	if len(q) > 300 {
		q = fmt.Sprintf("%s... (%d bytes)", q[:80], len(text))
	}
	return q
}

// dpub returns an encoded DPUB command.
func dpub(topic, ms, body string) string { return harness.WithBody("DPUB "+topic+" "+ms, body) }
