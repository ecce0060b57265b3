package conformance

import (
	"bytes"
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

// tellToNSQD plays the steps and returns the transcript. At its end every connection
// that is still open has to answer a command that there is not, and nothing else: no
// answer has been left over.
func (s story) tellToNSQD(t testing.TB, sub *harness.Subject) []string {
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

// send sends bytes on a V2 connection, which it opens when the name is new, and
// reads so many frames. It shows answers in their order and then messages in the
// order of their bodies, since a message may overtake an answer.
//
// <body> in text stands for the id of the message with that body.
func send(name string, frames int, text string) step {
	return sendWithin(harness.ReplyTimeout, name, frames, text)
}

// sendWithin is send with another time for each frame than ReplyTimeout.
func sendWithin(within time.Duration, name string, frames int, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		what := fmt.Sprintf("%s sends %s", name, quote(text))
		conn := s.Conn(name)
		_, writeErr := io.WriteString(conn, s.Expand(text))
		var answers, messages []string
		for range frames {
			f, err := harness.NextFrame(conn, within)
			if err != nil {
				answers = append(answers, harness.ClosedOr(err).Error())
				if writeErr != nil {
					answers = append(answers, harness.ClosedOr(writeErr).Error())
				}
				s.HangUp(name)
				break
			}
			if f.Kind == harness.FrameMessage {
				messages = append(messages, s.Show(f))
				continue
			}
			answers = append(answers, s.Show(f))
			if f.Fatal() {
				if f, err = harness.NextFrame(conn, within); err == nil {
					answers = append(answers, "and then", s.Show(f))
				} else {
					answers = append(answers, harness.ClosedOr(err).Error())
				}
				s.HangUp(name)
				break
			}
		}
		slices.Sort(messages)
		return what + ": " + strings.Join(append(answers, messages...), " ")
	}
}

// last sends bytes on a V2 connection and nothing more ever, and reads until the
// subject closes too. Without a name the connection is of this step alone.
func last(name, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		what := fmt.Sprintf("%s sends at last %s", name, quote(text))
		conn := s.Conn(name)
		defer s.HangUp(name)
		_, writeErr := io.WriteString(conn, s.Expand(text))
		if writeErr == nil {
			conn.(*net.TCPConn).CloseWrite() // an error is one of Read as well
		}
		var answers, messages []string
		for {
			f, err := harness.NextFrame(conn, harness.ReplyTimeout)
			if err != nil {
				answers = append(answers, harness.ClosedOr(err).Error())
				break
			}
			if f.Kind == harness.FrameMessage {
				messages = append(messages, s.Show(f))
			} else {
				answers = append(answers, s.Show(f))
			}
		}
		slices.Sort(messages)
		return what + ": " + strings.Join(append(answers, messages...), " ")
	}
}

// bye closes a connection and waits until no channel has a client of its name.
func bye(name string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		local := s.Conns[name].LocalAddr().String()
		s.HangUp(name)
		harness.Eventually(s.T, harness.ReplyTimeout, s.Name+" forgets "+local, func() error {
			a, err := harness.Request("GET", s.HTTP, "/stats?format=json&include_mem=false", "")
			if err == nil && strings.Contains(string(a.Body), local) {
				err = fmt.Errorf("/stats: %s", a.Body)
			}
			return err
		})
		return name + " hangs up"
	}
}

// quiet expects that a connection is sent nothing for a while.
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

// untilClosed says nothing, as one that has stopped does, and expects to be let go
// within a time. The last heartbeat may come before that or not.
func untilClosed(name string, within time.Duration) step {
	return func(s *harness.Subject) string {
		for deadline := time.Now().Add(within); ; {
			f, err := harness.NextFrame(s.Conns[name], time.Until(deadline))
			if err != nil {
				s.HangUp(name)
				return fmt.Sprintf("%s says nothing: %v", name, harness.ClosedOr(err))
			}
			if string(f.Data) != "_heartbeat_" {
				return fmt.Sprintf("%s says nothing and is sent %s", name, s.Show(f))
			}
		}
	}
}

// when waits until the answer to target has the text in it, normalised, and shows
// all of it.
func when(target, text string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		var got string
		harness.Eventually(s.T, 10*time.Second, s.Name+" GET "+target, func() error {
			a, err := harness.Request("GET", s.HTTP, target, "")
			if err != nil {
				return err
			}
			if got = s.Normalise(a.Body); !strings.Contains(got, text) {
				return fmt.Errorf("%s, want %s in it", got, text)
			}
			return nil
		})
		return "GET " + target + ": " + got
	}
}

// raw sends bytes to the HTTP port and shows the status and the body.
func raw(text string) step {
	return func(s *harness.Subject) string {
		conn, err := net.DialTimeout("tcp", s.HTTP, harness.ReplyTimeout)
		if err != nil {
			s.T.Fatalf("dial %s: %v", s.Name, err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(harness.ReplyTimeout))
		what := fmt.Sprintf("HTTP %s", quote(text))
		go io.WriteString(conn, text) // ends with the connection: an answer may come before all of it is read
		answer, err := io.ReadAll(io.LimitReader(conn, harness.MaxReply))
		head, body, _ := strings.Cut(string(answer), "\r\n\r\n")
		status, _, _ := strings.Cut(head, "\r\n")
		if err != nil && len(answer) == 0 {
			return fmt.Sprintf("%s: %v", what, harness.ClosedOr(err))
		}
		return fmt.Sprintf("%s: %s %s", what, status, s.Normalise([]byte(body)))
	}
}

// metadata shows nsqd.dat, once nobody has written to it for a moment: it is written
// after the answer to what changes it. Which of null and [] there is in it, is the same
// to both.
func metadata(s *harness.Subject) string {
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

// quote renders text as it was sent, shortened.
func quote(text string) string {
	q := fmt.Sprintf("%q", text)
	if len(q) > 300 {
		q = fmt.Sprintf("%s... (%d bytes)", q[:80], len(text))
	}
	return q
}

// dpub returns a DPUB.
func dpub(topic, ms, body string) string { return harness.Measured("DPUB "+topic+" "+ms, body) }
