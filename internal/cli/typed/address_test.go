package typed

import (
	"errors"
	"testing"
)

func TestAddresses(t *testing.T) {
	const (
		address = 1 << iota
		reachableOne
		endpoint
		listener
	)
	checks := []struct {
		name string
		is   int
		err  func(string) error
	}{{"Address", address, Address}, {"Reachable", reachableOne, Reachable}, {"Endpoint", endpoint, Endpoint}, {"Listener", listener, func(text string) error {
		var w Warnings
		_, err := Listener(&w, "flag", text)
		if len(w) > 0 {
			return errors.New(w[0])
		}
		return err
	}}}
	for text, want := range map[string]int{
		"a:4150":              address | reachableOne | endpoint | listener,
		"10.0.0.5:4150":       address | reachableOne | endpoint | listener,
		"[::1]:4150":          address | reachableOne | endpoint | listener,
		"[fe80::1%eth0]:4150": address | reachableOne | endpoint | listener,
		"a_b.c:http":          address | reachableOne | endpoint | listener,
		":4150":               address | endpoint | listener,
		"0.0.0.0:4150":        address | endpoint | listener,
		"[::]:4150":           address | endpoint | listener,
		"a:0":                 address | endpoint | listener,
		"http://a":            endpoint,
		"https://a:1/b?c=d":   endpoint,
		"/run/nsqd.sock":      listener,
		"nsqd.sock":           listener,

		"": 0, "4150": 0, "a": 0, "127.0.0.1": 0, "::1:4150": 0, "a:": 0, "a:70000": 0, "a:4162/": 0, "10.0.0.256:1": 0, "a..b:1": 0, "*:1": 0, "a b:1": 0,
		"a:1, b:1": 0, "a:1,b:1": 0, "a:1 ": 0, "a\n:1": 0, "http://": 0, "ftp://a": 0, `"a:1"`: 0, "n1=a:1": 0,
	} {
		for _, c := range checks {
			if err := c.err(text); (err == nil) != (want&c.is != 0) {
				t.Errorf("%s(%q) = %v, want valid = %v", c.name, text, err, want&c.is != 0)
			}
		}
	}
}

func TestHost(t *testing.T) {
	for text, want := range map[string]string{ // "": an error
		"a": "a", "my_host.local": "my_host.local", "10.0.0.5": "10.0.0.5", "::1": "::1", "[::1]": "::1", "fe80::1%eth0": "fe80::1%eth0",
		"": "", "10.0.0.5:4150": "", "a:4150": "", "[::1]:4150": "", "http://10.0.0.5": "", "0.0.0.0": "", "::": "", "[::]": "", "a,b": "", "a b": "", `"a"`: "", "a/b": "",
	} {
		got, err := Host(text)
		if (err == nil) != (want != "") || (err == nil && got != want) {
			t.Errorf("Host(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestCompleteEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"a:1": "a:1", "a": "a", "": "", "https://a/b": "https://a/b", "ftp://a": "ftp://a", "/a": "/a",
		":1": "127.0.0.1:1", ":1/b": "http://127.0.0.1:1/b", "https://:1": "https://127.0.0.1:1",
		"a:": "http://a:", "a:1/": "http://a:1/", "u:p@a:1": "http://u:p@a:1", "a:1?b=c": "http://a:1?b=c",
	} {
		if got := CompleteEndpoint(text); got != want {
			t.Errorf("CompleteEndpoint(%q) = %q, want %q", text, got, want)
		}
	}
}
