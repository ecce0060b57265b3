package httpapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
)

// A Handler serves one request. The type of the returned value determines the response body:
//
//	nil             an empty body
//	string, []byte  unchanged, with the content type that Go detects
//	JSON            unchanged, with the JSON content type
//	*Response       headers, and a value of any of the other types
//	Stream          whatever the function writes
//	anything else   encoded as JSON
//
// If the error wraps an *Error, the client receives that Error. Any other error is logged, and
// the client receives 500 INTERNAL_ERROR.
type Handler func(r *http.Request) (any, error)

// JSON is an already encoded value. It is sent without copying, so one slice can serve many
// requests but must not be modified.
type JSON []byte

// A Stream writes a body that is too large to buffer. If it returns an error, the connection
// is aborted, so that the client cannot mistake a partial body for a complete one.
type Stream func(io.Writer) error

// A Response is a value with headers to send in addition to NSQ's own. This package never
// modifies it, so one Response can serve many requests.
type Response struct {
	Value  any
	Header http.Header // keys in canonical form
}

// An Error is a failure that is reported to the client with Status. The body is
// {"message":"TEXT"} on V1 routes and the bare text on plain text routes.
type Error struct {
	Status int
	Text   string      // NSQ's are constants such as TOPIC_NOT_FOUND
	Header http.Header // added to the response; may be nil; keys in canonical form
}

// NewError returns an Error without headers of its own.
func NewError(status int, text string) *Error {
	return &Error{Status: status, Text: text}
}

func (e *Error) Error() string { return e.Text }

// Header values that most responses share. Their capacity equals their length, so an append
// cannot modify them.
var (
	v1Type   = []string{"nsq; version=1.0"}
	jsonType = []string{"application/json; charset=utf-8"}
)

// inBuffer is the body size in bytes up to which net/http buffers a response and sets
// Content-Length itself, which is cheaper than setting it here.
const inBuffer = 2048

// respond calls h and writes its result as the response.
func (rt *Router) respond(w http.ResponseWriter, r *http.Request, h Handler, v1 bool) {
	value, err := h(r)
	if err != nil {
		rt.respondError(w, r, err, v1)
		return
	}
	header := w.Header()
	if resp, ok := value.(*Response); ok {
		setAll(header, resp.Header)
		value = resp.Value
	}
	if v1 {
		header["X-Nsq-Content-Type"] = v1Type
	}
	switch v := value.(type) {
	case nil:
		w.WriteHeader(http.StatusOK)
	case JSON:
		header["Content-Type"] = jsonType
		writeBody(w, v)
	case []byte:
		writeBody(w, v)
	case string:
		if len(v) > inBuffer {
			header.Set("Content-Length", strconv.Itoa(len(v)))
		}
		io.WriteString(w, v) // an error means that the client has disconnected
	case Stream:
		if err := v(w); err != nil {
			rt.log.Warn("streaming the response failed; closing the connection", "path", r.URL.Path, "remote", r.RemoteAddr, "err", err)
			panic(http.ErrAbortHandler)
		}
	default:
		body, err := json.Marshal(v)
		if err != nil {
			rt.respondError(w, r, err, v1)
			return
		}
		header["Content-Type"] = jsonType
		writeBody(w, body)
	}
}

func (rt *Router) respondError(w http.ResponseWriter, r *http.Request, err error, v1 bool) {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		rt.log.Error("request failed", "method", r.Method, "path", r.URL.Path, "remote", r.RemoteAddr, "err", err)
		e = internalError
	}
	if body, ok := r.Body.(*timedBody); ok {
		body.refuse()
	}
	header := w.Header()
	setAll(header, e.Header)
	if !v1 {
		w.WriteHeader(e.Status)
		io.WriteString(w, e.Text)
		return
	}
	body, _ := json.Marshal(struct { // a string always has an encoding
		Message string `json:"message"`
	}{e.Text})
	header["X-Nsq-Content-Type"] = v1Type
	header["Content-Type"] = jsonType
	w.WriteHeader(e.Status)
	w.Write(body)
}

var internalError = NewError(http.StatusInternalServerError, "INTERNAL_ERROR")

func writeBody(w http.ResponseWriter, body []byte) {
	if len(body) > inBuffer {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	w.Write(body) // an error means that the client has disconnected
}

func setAll(dst, src http.Header) {
	for key, values := range src {
		dst[key] = values
	}
}
