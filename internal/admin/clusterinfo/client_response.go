package clusterinfo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Response size limits, in bytes. A larger response is an error of that daemon. /stats of an nsqd with
// 100,000 topics of five channels each is about 150 MB.
const (
	statsLimit    = 256 << 20
	listLimit     = 128 << 20 // lists of names: /topics, /nodes
	answerLimit   = 4 << 20   // all other responses
	errorLimit    = 4 << 10   // bytes read from a non-200 response
	textLimit     = 200       // bytes kept of its error message
	headerLimit   = 64 << 10
	largeResponse = 256 << 10 // a larger response waits for a permit if Client.turns is set

	// objectLimit limits the number of JSON objects in a response, because {} is two bytes of text but
	// decodes to a large struct.
	objectLimit = 4 << 20
)

// readResponse passes the response body to r.read, enforcing the size limits.
func (r *request) readResponse(resp *http.Response, t *decodePermit) error {
	limit := r.limit
	if limit == 0 {
		limit = answerLimit
	}
	body := &limitedReader{from: resp.Body, left: limit, objects: objectLimit}
	first, err := t.await(body)
	if err == nil && r.read != nil {
		start := time.Now()
		body.waited = 0
		err = r.read(io.MultiReader(bytes.NewReader(first), body), resp.Header)
		if r.cost != nil {
			*r.cost += time.Since(start) - body.waited
		}
	}
	if err == nil {
		_, err = io.Copy(io.Discard, body) // read to the end, so that the connection can be reused
	}
	if err != nil {
		return fmt.Errorf("%s: %w", r.path, err)
	}
	return nil
}

// errTooLong is returned when a response exceeds its limit.
var errTooLong = errors.New("the response is too large")

// A limitedReader reader returns errTooLong once its byte or object limit is exceeded.
type limitedReader struct {
	from    io.Reader
	left    int64         // remaining bytes; negative once the limit is exceeded
	objects int           // remaining JSON objects, counted by opening braces
	waited  time.Duration // time spent waiting for the network
}

func (r *limitedReader) Read(p []byte) (int, error) {
	if r.left < 0 || r.objects < 0 {
		return 0, errTooLong
	}
	if int64(len(p)) > r.left+1 {
		p = p[:r.left+1]
	}
	start := time.Now()
	n, err := r.from.Read(p)
	r.waited += time.Since(start)
	r.left -= int64(n)
	r.objects -= bytes.Count(p[:n], []byte("{"))
	if r.left < 0 || r.objects < 0 {
		return 0, errTooLong
	}
	return n, err
}

// getJSON sends GET path and decodes the response into v. limit is the maximum size in bytes; 0 means
// answerLimit.
func (c *Client) getJSON(ctx context.Context, address, path string, query url.Values, limit int64, v any) (http.Header, error) {
	var header http.Header
	err := c.do(ctx, address, &request{path: path, query: query, limit: limit, read: func(body io.Reader, h http.Header) error {
		header = h
		return decodeJSON(body, h, v)
	}})
	return header, err
}

// decodeJSON decodes a response body into v. It removes the envelope that NSQ versions before 1.0 add.
func decodeJSON(body io.Reader, header http.Header, v any) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return decodeText(text, header, v)
}

func decodeText(text []byte, header http.Header, v any) error {
	if header.Get("X-Nsq-Content-Type") == "" {
		var wrapped struct {
			Status int             `json:"status_code"`
			Data   json.RawMessage `json:"data"`
		}
		if json.Unmarshal(text, &wrapped) == nil && wrapped.Status != 0 && wrapped.Data != nil {
			text = wrapped.Data
		}
	}
	if err := json.Unmarshal(text, v); err != nil {
		return invalid(err)
	}
	return nil
}

// Answered reports whether err means that a response arrived, but was an error status, invalid or too
// large. The response may come from a process that is not an NSQ daemon.
func Answered(err error) bool {
	_, refused := errors.AsType[*StatusError](err)
	return refused || errors.Is(err, errInvalid) || errors.Is(err, errTooLong)
}

// message extracts the message from an error response: NSQ's JSON message if present, otherwise the
// body. The result is one line, truncated to textLimit.
func message(body []byte) string {
	var answer struct {
		Message string `json:"message"`
		Text    string `json:"status_txt"` // before 1.0
	}
	text := string(body)
	if json.Unmarshal(body, &answer) == nil && answer.Message+answer.Text != "" {
		text = answer.Message + answer.Text
	}
	text = strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " ")
	if len(text) > textLimit {
		text = strings.ToValidUTF8(text[:textLimit], "") + "..."
	}
	return text
}

// A decodePermit is the permission to read a large response, which is CPU-intensive. Time spent
// waiting for a permit does not count towards the request timeout.
type decodePermit struct {
	ctx      context.Context // context of the request
	turns    chan struct{}   // nil: no waiting is required
	deadline time.Time
	timer    *time.Timer // cancels ctx at deadline
	taken    bool
}

// await reads up to largeResponse bytes of body, and waits for a permit if the body is at least that long.
// The caller must consume first before the rest of body.
func (p *decodePermit) await(body io.Reader) (first []byte, err error) {
	if p.turns == nil {
		return nil, nil
	}
	first, err = io.ReadAll(io.LimitReader(body, largeResponse))
	if err != nil || len(first) < largeResponse {
		return first, err
	}
	left := time.Until(p.deadline)
	p.timer.Stop()
	select {
	case p.turns <- struct{}{}:
		p.taken = true
		p.timer.Reset(left)
		return first, nil
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
}

func (p *decodePermit) end() {
	p.timer.Stop()
	if p.taken {
		<-p.turns
	}
}
