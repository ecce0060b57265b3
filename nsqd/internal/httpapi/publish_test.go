package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/testkit"
)

// Each body of /mpub?binary=true is read with and without a Content-Length.
func TestReadBinaryValidatesCountsAndSizes(t *testing.T) {
	opts := &options.Options{MaxMsgSize: 10, MaxBodySize: 104}
	tests := []struct {
		name string
		body string
		want []string
		err  string
	}{
		{"one", string(testkit.MPubBody("a")), []string{"a"}, ""},
		{"three", string(testkit.MPubBody("a", "bb", "0123456789")), []string{"a", "bb", "0123456789"}, ""},
		{"nothing", "", nil, "BAD_BODY"},
		{"half a count", "\x00\x00", nil, "BAD_BODY"},
		{"no messages", "\x00\x00\x00\x00", nil, "BAD_BODY"},
		{"negative count", "\xff\xff\xff\xff", nil, "BAD_BODY"},
		{"huge count", "\x7f\xff\xff\xff", nil, "BAD_BODY"},
		{"half a size", "\x00\x00\x00\x01\x00\x00\x00", nil, "BAD_MESSAGE"},
		{"truncated second size", "\x00\x00\x00\x02\x00\x00\x00\x05aaaaa\x00", nil, "BAD_MESSAGE"},
		{"empty message", string(testkit.MPubBody("a", "")), nil, "BAD_MESSAGE"},
		{"negative message", "\x00\x00\x00\x01\xff\xff\xff\xfea", nil, "BAD_MESSAGE"},
		{"too big", string(testkit.MPubBody("0123456789a")), nil, "BAD_MESSAGE"},
		{"huge", "\x00\x00\x00\x01\x7f\xff\xff\xffa", nil, "BAD_MESSAGE"},
		{"cut", string(testkit.MPubBody("abc"))[:10], nil, "BAD_MESSAGE"},
		{"trailing byte", string(testkit.MPubBody("a")) + "b", []string{"a"}, ""},
		{"body too large", string(testkit.MPubBody(slices.Repeat([]string{"0123456789"}, 11)...)), nil, "BAD_BODY"},
	}
	for _, tt := range tests {
		for _, length := range []int64{int64(len(tt.body)), -1} {
			if length > opts.MaxBodySize {
				continue // refused before readBinary
			}
			r := &http.Request{ContentLength: length, Body: io.NopCloser(strings.NewReader(tt.body))}
			got, err := readBinary(r, opts)
			if err != nil {
				if e, ok := errors.AsType[*httpapi.Error](err); !ok || e.Text != tt.err || e.Status != 413 {
					t.Errorf("%s: got error %v, want %s", tt.name, err, tt.err)
				}
				continue
			}
			if bodies := bodiesOf(t, got); tt.err != "" || !slices.Equal(bodies, tt.want) {
				t.Errorf("%s: got %q, want %q, error %q", tt.name, bodies, tt.want, tt.err)
			}
		}
	}
}

func TestReadBodyEnforcesItsLimit(t *testing.T) {
	for _, size := range []int{0, 1, 1000, protocol.BodyChunk - 1, protocol.BodyChunk, protocol.BodyChunk + 1, 300_000} {
		want := bytes.Repeat([]byte("x"), size)
		for _, tt := range []struct {
			name   string
			length int64
			limit  int64
			err    error
		}{
			{"known", int64(size), 300_000, nil},
			{"known, at the limit", int64(size), int64(size), nil},
			{"known, over the limit", int64(size), int64(size) - 1, errBodyTooBig},
			{"chunked", -1, 300_000, nil},
			{"chunked, at the limit", -1, int64(size), nil},
			{"chunked, over the limit", -1, int64(size) - 1, errBodyTooBig},
		} {
			if tt.limit < 0 {
				continue
			}
			for _, body := range []io.Reader{bytes.NewReader(want), iotest.DataErrReader(bytes.NewReader(want))} {
				r := &http.Request{ContentLength: tt.length, Body: io.NopCloser(body)}
				got, err := readBody(r, tt.limit, errBodyTooBig)
				if tt.err != nil {
					if err != tt.err {
						t.Errorf("%d bytes %s: got %v, want %v", size, tt.name, err, tt.err)
					}
					continue
				}
				if err != nil || !bytes.Equal(got, want) || cap(got) > size+size/8+8 {
					t.Errorf("%d bytes %s: got %d, capacity %d, error %v", size, tt.name, len(got), cap(got), err)
				}
			}
		}
	}
	broken := &http.Request{ContentLength: 10, Body: io.NopCloser(iotest.TimeoutReader(iotest.OneByteReader(strings.NewReader("0123456789"))))}
	if _, err := readBody(broken, 100, errBodyTooBig); err != error(errBodyBroken) {
		t.Errorf("a failing read returned %v, want %v", err, errBodyBroken)
	}
}

// A declared length alone allocates no memory. An endless body allocates little more than the limit.
func TestReadBodyAllocatesOnlyForReceivedBytes(t *testing.T) {
	announced := func() *http.Request {
		return &http.Request{ContentLength: 100 << 20, Body: io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))}
	}
	endless := func() *http.Request {
		return &http.Request{ContentLength: -1, Body: io.NopCloser(endlessReader{})}
	}
	for _, tt := range []struct {
		name  string
		r     func() *http.Request
		limit int64
		most  int64
	}{
		{"announced", announced, 200 << 20, protocol.BodyChunk},
		// The doubling of the buffer allocates the limit once more in total.
		{"endless", endless, 4 << 20, 2*4<<20 + protocol.BodyChunk},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readBody(tt.r(), tt.limit, errBodyTooBig)
		runtime.ReadMemStats(&after)
		if got := int64(after.TotalAlloc - before.TotalAlloc); err == nil || got > tt.most+16<<10 {
			t.Errorf("%s: %v, %d bytes allocated, want at most %d", tt.name, err, got, tt.most)
		}
	}
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) { return len(p), nil }

func TestDeferArgIsParsedAndBounded(t *testing.T) {
	tests := []struct {
		query  string
		opts   options.Options
		want   time.Duration
		refuse bool
	}{
		{"", options.Options{MaxReqTimeout: time.Hour}, 0, false},
		{"defer=0", options.Options{MaxReqTimeout: time.Hour}, 0, false},
		{"defer=1500", options.Options{MaxReqTimeout: time.Hour}, 1500 * time.Millisecond, false},
		{"defer=3600000", options.Options{MaxReqTimeout: time.Hour}, time.Hour, false},
		{"defer=3600001", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		{"defer=3600001", options.Options{MaxReqTimeout: time.Hour, MaxDeferTimeout: 2 * time.Hour}, time.Hour + time.Millisecond, false},
		{"defer=1001", options.Options{MaxReqTimeout: time.Hour, MaxDeferTimeout: time.Second}, 0, true},
		{"defer=-1", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		{"defer=", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		{"defer=1s", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		{"defer=1.5", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		// In nanoseconds, this value overflows to 448 ms.
		{"defer=18446744073710", options.Options{MaxReqTimeout: time.Hour}, 0, true},
		{"defer=9223372036854775808", options.Options{MaxReqTimeout: time.Hour}, 0, true},
	}
	for _, tt := range tests {
		params, _ := url.ParseQuery(tt.query)
		got, err := deferArg(params, &tt.opts)
		if got != tt.want || (err != nil) != tt.refuse {
			t.Errorf("%q: got %v, %v, want %v, refused %v", tt.query, got, err, tt.want, tt.refuse)
		}
	}
}

func TestPlainHTTPRefusalNamesTheHTTPSPort(t *testing.T) {
	w := httptest.NewRecorder()
	refusePlain(httpapi.NewRouter(hclog.NewNullLogger()), 4152).ServeHTTP(w, httptest.NewRequest("POST", "/pub?topic=t", strings.NewReader("x")))
	if want := `{"message": "TLS_REQUIRED", "https_port": 4152}`; w.Code != 403 || w.Body.String() != want || w.Header().Get("X-Nsq-Content-Type") == "" {
		t.Errorf("got %d %v %s, want %s", w.Code, w.Header(), w.Body, want)
	}
}

func TestUnreplicatedPublishHasAnUnknownOutcome(t *testing.T) {
	if err := new(API).publishError(queue.ErrNotCopied); !strings.Contains(err.Error(), "WRITE_FAILED") {
		t.Errorf("the error is %v, want WRITE_FAILED", err)
	}
}

// bodiesOf returns the bodies of a batch, by publishing it to an ephemeral topic.
func bodiesOf(t *testing.T, batch *queue.Batch) (bodies []string) {
	t.Helper()
	topic, err := testkit.StartServer(t, nil).Queues.(*queue.Broker).Topic("t#ephemeral")
	if err != nil {
		t.Fatal(err)
	}
	if err := topic.PublishBatch(batch, 0); err != nil {
		t.Fatal(err)
	}
	queued, err := topic.Messages(batch.Len() + 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range queued {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestRefusedPublishNamesItsLimitInAHeader(t *testing.T) {
	const (
		message = "a message must be at most 100 bytes (nsqd's --max-msg-size)"
		batch   = "a batch must be at most 250 bytes (nsqd's --max-body-size)"
	)
	limits := func(o *options.Options) { o.MaxMsgSize, o.MaxBodySize, o.MaxReqTimeout = 100, 250, time.Minute }
	testkit.InLab(t, limits, func(l *testkit.Lab) {
		c, long := l.HTTPClient(), strings.Repeat("x", 101)
		for _, tt := range []struct{ path, body, want string }{
			{"/pub?topic=t&defer=60001", "x", "the delay must be between 0 and 1m0s (nsqd's --max-defer-timeout)"},
			{"/pub?topic=t", long, message},
			{"/mpub?topic=t", long, message},
			{"/mpub?topic=t&binary=true", string(testkit.MPubBody(long)), message},
			{"/mpub?topic=t", strings.Repeat("a\n", 126), batch},
			{"/mpub?topic=t&binary=true", string(testkit.MPubBody(long[1:], long[1:], long[1:])), batch},
			{"/mpub?topic=t&binary=true", string(testkit.MPubBody("a", "")), ""},
		} {
			resp := c.Send("POST "+tt.path, iotest.HalfReader(strings.NewReader(tt.body))) // hides the length
			if got := resp.Header.Get("X-Nsq-Reason"); got != tt.want {
				t.Errorf("%s with %d bytes: got the reason %q, want %q", tt.path, len(tt.body), got, tt.want)
			}
			resp.Body.Close()
		}
	})
}
