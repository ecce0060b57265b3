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

// A step performs one action on a subject and returns the normalised result.
type step func(*harness.Subject) string

// run runs the steps and returns the transcript. At the end, it sends a PING on each open
// connection and adds the response to the transcript.
func (s scenario) run(t testing.TB, sub *harness.Subject) []string {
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
		transcript = append(transcript, "at the end: "+sendV1(name, "PING\n")(sub))
	}
	if err := sub.Alive(); err != nil {
		t.Error(err)
	}
	return transcript
}

// sendV1 writes text to the named V1 connection, which it opens on first use, and reads one reply.
func sendV1(name, text string) step { return sendV1Many(name, 1, text) }

// sendV1Many is like sendV1, but reads the given number of replies.
func sendV1Many(name string, replies int, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		if _, err := io.WriteString(conn, text); err != nil {
			return fmt.Sprintf("%s sends %q: %v", name, text, harness.ClosedOr(err))
		}
		return fmt.Sprintf("%s sends %q: %s", name, text, s.Replies(name, replies))
	}
}

// sendBytewise is like sendV1, but writes each byte in a separate packet.
func sendBytewise(name, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		for i := range len(text) {
			if _, err := io.WriteString(conn, text[i:i+1]); err != nil {
				return fmt.Sprintf("%s sends %q bytewise: %v at byte %d", name, text, harness.ClosedOr(err), i)
			}
		}
		return fmt.Sprintf("%s sends %q bytewise: %s", name, text, s.Replies(name, 1))
	}
}

// sendV1AndClose writes text to the named V1 connection, closes its write side, and reads until the
// subject closes the connection.
func sendV1AndClose(name, text string) step {
	return func(s *harness.Subject) string {
		conn := s.Conn(name)
		defer s.Drop(name)
		if _, err := io.WriteString(conn, text); err != nil {
			return fmt.Sprintf("%s closes after %q: %v", name, text, harness.ClosedOr(err))
		}
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			return fmt.Sprintf("%s closes after %q: %v", name, text, harness.ClosedOr(err))
		}
		var replies []string
		for {
			reply, err := s.Reply(conn)
			if err != nil {
				return fmt.Sprintf("%s closes after %q: %s%v", name, text, strings.Join(replies, ""), harness.ClosedOr(err))
			}
			replies = append(replies, reply+" ")
		}
	}
}

// fetch sends a GET.
func fetch(target string) step { return call("GET", target, "") }

// post sends a POST without a body.
func post(target string) step { return call("POST", target, "") }

// call sends an HTTP request and returns the status, the headers that clients may depend on, and
// the body.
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

// status sends requests, each written as "METHOD target", and returns the status of each response.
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

// until waits until the normalised response to target equals body. It detects effects that have no
// reply.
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
