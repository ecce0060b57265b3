package httpapi

import (
	"io"
	"net/http"
	"net/url"
	"time"
)

// MaxIgnoredBody is the maximum size in bytes of a request body on an endpoint that does not
// use one. The body is read and discarded, so that clients that send an empty JSON object or a
// form work as they do with upstream NSQ. A longer body, with or without Content-Length, gets
// 413 BODY_TOO_BIG before the Handler runs, and the connection is closed.
const MaxIgnoredBody = 64 << 10

// bodyTimeout limits the total time to receive an ignored body, and each read of a body that a
// handler uses. After a rejection, net/http discards up to 256 KiB more, so that the client
// sees the response rather than a reset; lingerTimeout limits that time.
const (
	bodyTimeout   = 10 * time.Second
	lingerTimeout = time.Second
)

var (
	errInvalidRequest = NewError(http.StatusBadRequest, "INVALID_REQUEST")

	errBodyTooBig = &Error{
		Status: http.StatusRequestEntityTooLarge,
		Text:   "BODY_TOO_BIG",
		Header: http.Header{"Connection": {"close"}},
	}
	errBodyBroken = &Error{
		Status: http.StatusBadRequest,
		Text:   "INVALID_REQUEST",
		Header: http.Header{"Connection": {"close"}},
	}
)

// Query returns the parameters in the URL of r, never those of a form in its
// body. If they cannot be parsed, the error is an *Error, 400 INVALID_REQUEST.
func Query(r *http.Request) (url.Values, error) {
	if r.URL.RawQuery == "" {
		return nil, nil
	}
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, errInvalidRequest
	}
	return values, nil
}

// boundBody sets a deadline for reading the request body. It applies both to the handler and
// to net/http's reads after the response. The server has no such timeout; see NewServer.
func boundBody(conn *http.ResponseController, timeout time.Duration) {
	// This fails only for a test's ResponseWriter, whose body is in memory.
	conn.SetReadDeadline(time.Now().Add(timeout))
}

// unboundBody clears the read deadline. It must be called at the end of a body, because an
// expired deadline would cancel the context of a long request.
func unboundBody(conn *http.ResponseController) {
	conn.SetReadDeadline(time.Time{})
}

// dropBody reads and discards the body of r. It returns an error if the body exceeds
// MaxIgnoredBody or cannot be read.
func dropBody(w http.ResponseWriter, r *http.Request) error {
	conn := http.NewResponseController(w)
	if r.ContentLength > MaxIgnoredBody {
		boundBody(conn, lingerTimeout)
		return errBodyTooBig
	}
	switch _, err := io.CopyN(io.Discard, r.Body, MaxIgnoredBody+1); err {
	case io.EOF:
		unboundBody(conn)
		return nil
	case nil:
		boundBody(conn, lingerTimeout)
		return errBodyTooBig
	default:
		return errBodyBroken
	}
}

// A timedBody is a request body in which each Read is limited to bodyTimeout.
type timedBody struct {
	io.ReadCloser
	conn *http.ResponseController
	read bool // Read has returned io.EOF
}

func (b *timedBody) Read(p []byte) (int, error) {
	boundBody(b.conn, bodyTimeout)
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.read = true
		unboundBody(b.conn)
	}
	return n, err
}

// refuse shortens the read deadline if the body is unread. Call it before writing an error
// response, because net/http reads part of the remaining body before it sends the response.
func (b *timedBody) refuse() {
	if !b.read {
		boundBody(b.conn, lingerTimeout)
	}
}
