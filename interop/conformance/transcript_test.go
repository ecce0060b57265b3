package conformance

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A step does one thing to a subject and returns what came of it, normalised.
type step func(*harness.Subject) string

// tellTo plays the steps and returns the transcript. At its end every connection
// that is still open has to answer a PING; that it does is part of the transcript.
func (s story) tellTo(t testing.TB, sub *harness.Subject) []string {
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
		transcript = append(transcript, "at the end: "+say(name, "PING\n")(sub))
	}
	if err := sub.Alive(); err != nil {
		t.Error(err)
	}
	return transcript
}

// say sends bytes on a V1 connection, which it opens when the name is new, and
// reads one reply.
func say(name, text string) step { return sayMany(name, 1, text) }

// sayMany sends bytes and reads the given number of replies.
func sayMany(name string, replies int, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		if _, err := io.WriteString(conn, text); err != nil {
			return fmt.Sprintf("%s says %q: %v", name, text, harness.ClosedOr(err))
		}
		return fmt.Sprintf("%s says %q: %s", name, text, s.Replies(name, replies))
	}
}

// dribble sends one byte at a time, each in a packet of its own, and reads one reply.
func dribble(name, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		for i := range len(text) {
			if _, err := io.WriteString(conn, text[i:i+1]); err != nil {
				return fmt.Sprintf("%s dribbles %q: %v at byte %d", name, text, harness.ClosedOr(err), i)
			}
		}
		return fmt.Sprintf("%s dribbles %q: %s", name, text, s.Replies(name, 1))
	}
}

// HangUp sends bytes and nothing more ever, and reads until the subject closes too.
func hangUp(name, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		defer s.Drop(name)
		if _, err := io.WriteString(conn, text); err != nil {
			return fmt.Sprintf("%s hangs up after %q: %v", name, text, harness.ClosedOr(err))
		}
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			return fmt.Sprintf("%s hangs up after %q: %v", name, text, harness.ClosedOr(err))
		}
		var replies []string
		for {
			reply, err := s.Reply(conn)
			if err != nil {
				return fmt.Sprintf("%s hangs up after %q: %s%v", name, text, strings.Join(replies, ""), harness.ClosedOr(err))
			}
			replies = append(replies, reply+" ")
		}
	}
}

// fetch sends a GET.
func fetch(target string) step { return call("GET", target, "") }

// post sends a POST without a body.
func post(target string) step { return call("POST", target, "") }

// call sends an HTTP request and shows the status, the headers a client may look
// at, and the body.
func call(method, target, body string) step {
	return func(s *harness.Subject) string {
		a, err := harness.Request(method, s.HTTP, target, body)
		if err != nil {
			return fmt.Sprintf("%s %s: %v", method, target, err)
		}
		var b strings.Builder
		fmt.Fprintf(&b, "%s %s: %d", method, target, a.Status)
		for _, name := range []string{"X-Nsq-Content-Type", "Content-Type", "Allow", "Location"} {
			v := a.Header.Get(name)
			if name == "Allow" {
				v = strings.ReplaceAll(v, "HEAD, ", "") // see TestDeviations
			}
			if v != "" {
				fmt.Fprintf(&b, "\n\t%s: %s", name, v)
			}
		}
		fmt.Fprintf(&b, "\n\t%s", s.Normalise(a.Body))
		return b.String()
	}
}

// status sends requests, each written as method and target, and shows how each was
// answered.
func status(requests ...string) step {
	return func(s *harness.Subject) string {
		var got []string
		for _, r := range requests {
			method, target, _ := strings.Cut(r, " ")
			a, err := harness.Request(method, s.HTTP, target, "")
			if err != nil {
				return fmt.Sprintf("%s: %v", r, err)
			}
			got = append(got, fmt.Sprintf("%s: %d", r, a.Status))
		}
		return strings.Join(got, "; ")
	}
}

// until waits for the effect of something that has no reply: for the answer to
// target to have this body, normalised.
func until(target, body string) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		harness.Eventually(s.T, 5*time.Second, s.Name+" GET "+target, func() error {
			a, err := harness.Request("GET", s.HTTP, target, "")
			if err != nil {
				return err
			}
			if got := s.Normalise(a.Body); got != body {
				return fmt.Errorf("%s, want %s", got, body)
			}
			return nil
		})
		return "until " + target + " is " + body
	}
}
