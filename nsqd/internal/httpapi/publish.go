package httpapi

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/replication"
)

var (
	errMessageEmpty  = httpapi.NewError(http.StatusBadRequest, "MSG_EMPTY")
	errMessageTooBig = httpapi.NewError(http.StatusRequestEntityTooLarge, "MSG_TOO_BIG")
	errBodyTooBig    = httpapi.NewError(http.StatusRequestEntityTooLarge, "BODY_TOO_BIG")

	errNotWritten = httpapi.NewError(http.StatusServiceUnavailable, "WRITE_FAILED")
	errNoReplica  = httpapi.NewError(http.StatusServiceUnavailable,
		"WRITE_FAILED: the message was not queued, because no replica is available (--copies-required)")
	errOneCopy = httpapi.NewError(http.StatusServiceUnavailable,
		"WRITE_FAILED: the message is queued and will be delivered, but it was not replicated (--copies-required)")

	// errBodyBroken is upstream's response to a truncated or stalled request body.
	errBodyBroken = httpapi.NewError(http.StatusInternalServerError, "INTERNAL_ERROR")
)

// publish handles /pub.
func (a *API) publish(r *http.Request) (any, error) { return a.countRefusal(r, a.publishBody) }

// publishMany handles /mpub.
func (a *API) publishMany(r *http.Request) (any, error) { return a.countRefusal(r, a.publishBatch) }

// countRefusal calls a publish handler, and counts the request as refused if that fails.
func (a *API) countRefusal(r *http.Request, handle httpapi.Handler) (any, error) {
	response, err := handle(r)
	if err == nil {
		return response, nil
	}
	if e, ok := errors.AsType[*httpapi.Error](err); ok && e.Status == http.StatusForbidden {
		return nil, err // authorizeTopic has recorded it under the client's name
	}
	reason := progress.Invalid
	if marked, ok := errors.AsType[queue.Refusal](err); ok {
		reason, err = marked.Reason, marked.Unwrap()
	} else if errors.Is(err, errMessageTooBig) || errors.Is(err, errBodyTooBig) {
		reason = progress.TooLarge
	}
	a.queues.CountRefusedPublish(reason, r.URL.Query().Get("topic"), r.RemoteAddr)
	if e, ok := errors.AsType[*httpapi.Error](err); ok && reason == progress.TooLarge {
		return nil, a.withSizeLimit(e)
	}
	return nil, err
}

// withSizeLimit returns a refusal for size with a header that names the limit. The body stays upstream's.
func (a *API) withSizeLimit(e *httpapi.Error) *httpapi.Error {
	var reason string
	switch e.Text {
	case errMessageTooBig.Text, "BAD_MESSAGE":
		reason = fmt.Sprintf("a message must be at most %d bytes (nsqd's --max-msg-size)", a.opts.MaxMsgSize)
	case errBodyTooBig.Text, "BAD_BODY":
		reason = fmt.Sprintf("a batch must be at most %d bytes (nsqd's --max-body-size)", a.opts.MaxBodySize)
	default: // a policy's refusal has its reason
		return e
	}
	return &httpapi.Error{Status: e.Status, Text: e.Text, Header: http.Header{access.ReasonHeader: {reason}}}
}

// publishBody publishes the request body as one message. Like upstream nsqd, it checks the body before
// the parameters.
func (a *API) publishBody(r *http.Request) (any, error) {
	defer a.awaitBodyTurn(r, a.opts.MaxMsgSize).End()
	body, err := readBody(r, a.opts.MaxMsgSize, errMessageTooBig)
	if err != nil {
		return nil, err
	}
	if len(body) == 0 {
		return nil, errMessageEmpty
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	var one queue.Batch
	copy(one.Reserve(len(body), 0), body)
	return a.put(r, params, &one)
}

// publishBatch publishes the messages in the request body. A request needs memory for its body, for a
// second copy while it is split, and for 30 bytes per message.
func (a *API) publishBatch(r *http.Request) (any, error) {
	if r.ContentLength > a.opts.MaxBodySize {
		return nil, errBodyTooBig
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	// Check this before reading the body, so that an invalid request wastes no upload.
	if _, err := topicArg(params); err != nil {
		return nil, err
	}
	defer a.awaitBodyTurn(r, a.opts.MaxBodySize).End()
	var many *queue.Batch
	if a.binary(params) {
		many, err = readBinary(r, a.opts)
	} else {
		many, err = readLines(r, a.opts)
	}
	if err != nil {
		return nil, err
	}
	return a.put(r, params, many)
}

// awaitBodyTurn is Broker.AwaitBodyTurn for a request whose body may have limit bytes.
func (a *API) awaitBodyTurn(r *http.Request, limit int64) queue.BodyTurn {
	switch {
	case r.ContentLength > limit: // it is refused unread
		return queue.BodyTurn{}
	case r.ContentLength < 0: // chunked
		return a.queues.AwaitBodyTurn(limit)
	}
	return a.queues.AwaitBodyTurn(r.ContentLength)
}

// readBinary reads the messages from a request body in MPUB format. Trailing bytes are ignored, as
// in upstream nsqd.
func readBinary(r *http.Request, o *options.Options) (*queue.Batch, error) {
	many, err := queue.ReadBatch(bufio.NewReaderSize(r.Body, protocol.ReadBuffer), o)
	if e, ok := errors.AsType[*wire.Error](err); ok {
		response := httpapi.NewError(http.StatusRequestEntityTooLarge, strings.TrimPrefix(e.Code, "E_")) // upstream's status
		if marked, ok := errors.AsType[queue.Refusal](err); ok {
			return nil, queue.Refuse(response, marked.Reason)
		}
		return nil, response
	}
	return many, err
}

// readLines returns the non-empty lines of the request body as messages.
func readLines(r *http.Request, o *options.Options) (*queue.Batch, error) {
	body, err := readBody(r, o.MaxBodySize, errBodyTooBig)
	if err != nil {
		return nil, err
	}
	many, err := queue.SplitLines(body, o.MaxMsgSize)
	if errors.Is(err, queue.ErrMessageTooLarge) {
		return nil, errMessageTooBig
	}
	return many, err
}

// put publishes the messages, of which there may be none, with the topic and delay given in params.
func (a *API) put(r *http.Request, params url.Values, s *queue.Batch) (any, error) {
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	if err := a.authorizeTopic(r, name); err != nil {
		return nil, err
	}
	delay, err := deferArg(params, a.opts)
	if err != nil {
		return nil, err
	}
	topic, err := a.topic(params)
	if err != nil {
		return nil, queue.Refuse(err, a.createReason())
	}
	if err := topic.PublishBatch(s, delay); err != nil {
		return nil, queue.Refuse(a.publishError(err), queue.RefusalReason(err))
	}
	return "OK", nil
}

// authorizeTopic returns a 403 error unless the sender of r may publish to topic.
func (a *API) authorizeTopic(r *http.Request, topic string) error {
	denial := a.guard.CheckPublish(r, tlsconfig.Peer(r.TLS), topic)
	if denial == nil {
		return nil
	}
	a.clients.Refuse(denial.Refusal(r.RemoteAddr))
	return httpapi.NewError(http.StatusForbidden, "FORBIDDEN: "+denial.Reason)
}

// createReason returns the reason why a topic with a valid name could not be created.
func (a *API) createReason() string {
	if a.queues.Draining() || a.stopping.Err() != nil {
		return progress.Closing
	}
	return progress.WriteFailed
}

// publishError maps a publish error to an HTTP error. A failed disk write is a 503, as in upstream
// nsqd, which reports it as EXITING. The publisher can retry on this or another nsqd.
func (a *API) publishError(err error) error {
	if errors.Is(err, queue.ErrClosing) || errors.Is(err, queue.ErrEmptyBody) || errors.Is(err, queue.ErrQueueFull) ||
		errors.Is(err, queue.ErrExceedsLimit) || errors.Is(err, queue.ErrExceedsMaxAge) {
		return httpError(err)
	}
	if errors.Is(err, queue.ErrNotCopied) {
		return errOneCopy
	}
	if errors.Is(err, replication.ErrNoReplica) {
		return errNoReplica
	}
	// The health status logs the other errors, once.
	if a.queues.DataPathError() == nil && !errors.Is(err, queue.ErrReserved) && !errors.Is(err, replication.ErrDiskFailed) {
		a.log.Error("publish failed", "err", err)
	}
	return errNotWritten
}

// binary reports whether the body of an /mpub is length-prefixed instead of split into lines. As in
// upstream nsqd, a value that is not a boolean counts as true.
func (a *API) binary(params url.Values) bool {
	if !params.Has("binary") {
		return false
	}
	value, known := boolArg(params, "binary")
	if !known {
		a.log.Warn("deprecated value for the binary parameter of /mpub; treating it as true", "value", params.Get("binary"))
		return true
	}
	return value
}

// boolArg parses a boolean parameter. known is false unless its value is true, 1, false or 0.
func boolArg(params url.Values, name string) (value, known bool) {
	switch params.Get(name) {
	case "true", "1":
		return true, true
	case "false", "0":
		return false, true
	}
	return false, false
}

// deferArg returns the delay given by the defer parameter, which is in milliseconds, or 0 if the
// parameter is absent.
func deferArg(params url.Values, o *options.Options) (time.Duration, error) {
	if !params.Has("defer") {
		return 0, nil
	}
	ms, err := strconv.ParseInt(params.Get("defer"), 10, 64)
	// Compare milliseconds, because converting a huge value could overflow into the valid range.
	if err != nil || ms < 0 || ms > options.MaxDefer(o).Milliseconds() {
		return 0, invalidParameter("INVALID_DEFER",
			fmt.Sprintf("the delay must be between 0 and %v (nsqd's --max-defer-timeout)", options.MaxDefer(o)))
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// readBody returns the body of r, which may be chunked. It returns tooBig as soon as the body is
// known to exceed limit. The buffer grows with the data received, not with the declared length, up
// to limit+1 bytes. While it grows, the previous buffer of half the size is also allocated.
func readBody(r *http.Request, limit int64, tooBig error) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, tooBig
	}

	// For a chunked body, read one extra byte to detect that it exceeds the limit.
	most := min(limit, math.MaxInt-1) + 1
	if r.ContentLength >= 0 {
		most = r.ContentLength
	}

	buf := make([]byte, 0, min(most, protocol.BodyChunk))
	for {
		n, err := r.Body.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		switch {
		case int64(len(buf)) > limit:
			return nil, tooBig
		case err == io.EOF:
			return clip(buf), nil
		case err != nil:
			return nil, errBodyBroken
		case int64(len(buf)) == most:
			return buf, nil
		}

		if len(buf) == cap(buf) {
			size := 2 * int64(cap(buf))
			if size > most-protocol.BodyChunk {
				size = most // avoids another copy for a small remainder
			}
			grown := make([]byte, len(buf), size)
			copy(grown, buf)
			buf = grown
		}
	}
}

// clip returns buf, or a copy if more than an eighth of its capacity is unused, because a message
// may be retained for a long time.
func clip(buf []byte) []byte {
	if waste := cap(buf) - len(buf); waste <= len(buf)/8+1 {
		return buf
	}
	return bytes.Clone(buf)
}
