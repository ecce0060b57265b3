package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// sendOnce makes one attempt to send the message "m" to address. An address with %s is used for a GET.
func sendOnce(t *testing.T, address string) error {
	o := &options{post: []string{address}, contentType: defaultContentType}
	if strings.Contains(address, "%s") {
		o.get, o.post = o.post, nil
	}
	if err := o.makeHeader(); err != nil {
		t.Fatal(err)
	}
	s := &sender{opts: o, client: o.client(), requests: t.Context()}
	defer s.client.CloseIdleConnections()
	return s.send(address, []byte("m"))
}

func TestRedirectNeitherRepeatsNorDropsTheMessage(t *testing.T) {
	type site map[string]string // the status and location, by request; the default is 200
	for _, tt := range []struct {
		name, start string
		site        site
		want        string // the requests with their bodies
		fails       bool
	}{
		{"303 to a page", "/a", site{"POST /a": "303 /b"}, "POST /a m, GET /b", false},
		{"303 to itself", "/a", site{"POST /a": "303 /a"}, "POST /a m, GET /a", false},
		{"303 to a moved page", "/a", site{"POST /a": "303 /b", "GET /b": "301 /c", "GET /c": "307 /d"}, "POST /a m, GET /b, GET /c, GET /d", false},
		{"302 to a moved endpoint", "/a", site{"POST /a": "302 /b", "POST /b": "307 /c"}, "POST /a m, POST /b m, POST /c m", false},
		{"302 to itself", "/a", site{"POST /a": "302 /a#top"}, "POST /a m, GET /a", false},
		{"302 to the root", "", site{"POST /": "302 /"}, "POST / m, GET /", false},
		{"302 to itself through a 301", "/a/", site{"POST /a/": "302 /a", "POST /a": "301 /a/"}, "POST /a/ m, POST /a m, GET /a/", false},
		{"302 to ever new queries", "/a", site{"POST /a": "302 /a?1", "POST /a?1": "302 /a?2"}, "POST /a m, POST /a?1 m, GET /a?2", false},
		{"302 and 404", "/a", site{"POST /a": "302 /b", "POST /b": "404"}, "POST /a m, POST /b m, GET /b", false},
		{"302 and 405", "/a", site{"POST /a": "302 /b", "POST /b": "405", "GET /b": "302 /c"}, "POST /a m, POST /b m, GET /b, GET /c", false},
		{"302 and 501", "/a", site{"POST /a": "302 /b", "POST /b": "501"}, "POST /a m, POST /b m, GET /b", false},
		{"302 and 500", "/a", site{"POST /a": "302 /b", "POST /b": "500"}, "POST /a m, POST /b m", true},
		{"302 to nothing", "/a", site{"POST /a": "302 /b", "POST /b": "404", "GET /b": "404"}, "POST /a m, POST /b m, GET /b", true},
		{"301 and 405", "/a", site{"POST /a": "301 /b", "POST /b": "405"}, "POST /a m, POST /b m", true},
		{"308 and 303", "/a", site{"POST /a": "308 /b", "POST /b": "303 /c"}, "POST /a m, POST /b m, GET /c", false},
		{"301 loop", "/a", site{"POST /a": "301 /a"}, strings.Repeat("POST /a m, ", 9) + "POST /a m", true},
		{"GET and 302", "/a?%s", site{"GET /a?m": "302 /b"}, "GET /a?m, GET /b", false},
		{"GET and 303", "/a?%s", site{"GET /a?m": "303 /b"}, "GET /a?m, GET /b", false},
		{"GET and 307", "/a?%s", site{"GET /a?m": "307 /b"}, "GET /a?m", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var mu sync.Mutex
			var requests []string
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				request := r.Method + " " + r.RequestURI
				mu.Lock()
				defer mu.Unlock()
				requests = append(requests, strings.TrimSpace(request+" "+string(body)))

				var status int
				var location string
				fmt.Sscan(cmp.Or(tt.site[request], "200"), &status, &location)
				w.Header().Set("Location", location)
				w.WriteHeader(status)
			}))

			err := sendOnce(t, server.URL+tt.start)
			server.Close()
			if got := strings.Join(requests, ", "); got != tt.want || (err != nil) != tt.fails {
				t.Errorf("requests %q and error %v, want %q and failure: %v", got, err, tt.want, tt.fails)
			}
		})
	}
}
