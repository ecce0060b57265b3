package httpclient

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

func TestFetch(t *testing.T) {
	fetch := func(body io.Reader, err error) (*Response, error) {
		return Fetch(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusNotFound, Body: io.NopCloser(body)}, err
		}, nil, 3)
	}
	for body, truncated := range map[string]bool{"abc": false, "abcd": true} {
		if r, err := fetch(strings.NewReader(body), nil); err != nil || string(r.Body) != "abc" || r.Truncated != truncated {
			t.Errorf("body %q: got %+v, %v; want \"abc\" and truncated = %v", body, r, err, truncated)
		}
	}
	failure := errors.New("connection reset")
	if r, err := fetch(nil, failure); r != nil || !errors.Is(err, failure) {
		t.Errorf("failed request: got %+v, %v; want no response and the error", r, err)
	}
	if r, err := fetch(iotest.ErrReader(failure), nil); r == nil || r.Status != http.StatusNotFound || !errors.Is(err, failure) {
		t.Errorf("failed read: got %+v, %v; want status 404 and the error", r, err)
	}
}
