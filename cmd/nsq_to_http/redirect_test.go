package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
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
		{"302 to a login page", "/a", site{"POST /a": "302 /login"}, "POST /a m", true},
		{"307 to a login page", "/a", site{"POST /a": "307 /login"}, "POST /a m", true},
		{"302 to another query", "/a", site{"POST /a": "302 /a/?page=login"}, "POST /a m", true},
		{"302 to itself", "/a", site{"POST /a": "302 /a#top"}, "POST /a m", true},
		{"302 to the root", "", site{"POST /": "302 /"}, "POST / m", true},
		{"302 adds a slash", "/a?k=1", site{"POST /a?k=1": "302 /a/?k=1"}, "POST /a?k=1 m, POST /a/?k=1 m", false},
		{"307 removes a slash", "/a/", site{"POST /a/": "307 /a"}, "POST /a/ m, POST /a m", false},
		{"303 to a login page", "/a", site{"POST /a": "303 /login?x=1&next=%2Fa%3Fk%3D1"}, "POST /a m", true},
		{"303 to a login page for the root", "", site{"POST /": "303 /login?next=http://h"}, "POST / m", true},
		{"303 to a page with parameters", "", site{"POST /": "303 /b?id=&next=/c&x=%25"}, "POST / m, GET /b?id=&next=/c&x=%25", false},
		{"301 to another path", "/a", site{"POST /a": "301 /login"}, "POST /a m", true},
		{"308 to another path", "/a", site{"POST /a": "308 /login"}, "POST /a m", true},
		{"301 and a login page", "/a", site{"POST /a": "301 /a/", "POST /a/": "302 /login"}, "POST /a m, POST /a/ m", true},
		{"301 and 405", "/a", site{"POST /a": "301 /a/", "POST /a/": "405"}, "POST /a m, POST /a/ m", true},
		{"308 and 303", "/a", site{"POST /a": "308 /a/", "POST /a/": "303 /c"}, "POST /a m, POST /a/ m, GET /c", false},
		{"301 loop", "/a", site{"POST /a": "301 /a/", "POST /a/": "301 /a"}, strings.Repeat("POST /a m, POST /a/ m, ", 4) + "POST /a m, POST /a/ m", true},
		{"GET and 301 with a slash", "/a?%s", site{"GET /a?m": "301 /a/?m"}, "GET /a?m, GET /a/?m", false},
		{"GET and 301", "/a?%s", site{"GET /a?m": "301 /login?next=/a?m"}, "GET /a?m", true},
		{"GET and 302", "/a?%s", site{"GET /a?m": "302 /login?m"}, "GET /a?m", true},
		{"GET and 303", "/a?%s", site{"GET /a?m": "303 /b"}, "GET /a?m", true},
		{"GET and 303 to a login page", "/a?%s", site{"GET /a?m": "303 /login?next=/a?m"}, "GET /a?m", true},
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

func TestIsMovedEndpoint(t *testing.T) {
	for _, tt := range []struct {
		from, to string
		want     bool
	}{
		{"http://a/in", "https://a/in", true},
		{"http://a/in?x=1&y=a+b", "http://b:81/in?y=a%20b&x=1", true},
		{"http://a", "https://A/", true},
		{"http://a/", "http://a:81/", false},
		{"http://a", "https://a:8443/", false},
		{"http://a/", "https://status/", false},
		{"http://a/in", "http://A/in", false},
		{"http://a/in", "http://b/login", false},
	} {
		from, _ := url.Parse(tt.from) // the URLs are valid
		to, _ := url.Parse(tt.to)     // the URLs are valid
		if got := isMovedEndpoint(from, to); got != tt.want {
			t.Errorf("%s to %s: got %v, want %v", tt.from, tt.to, got, tt.want)
		}
	}
}
