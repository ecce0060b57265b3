package access

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func parseHosts(t *testing.T, list string) *Hosts {
	t.Helper()
	h, err := ParseHosts(list)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	h.Daemon = "nsqd"
	return h
}

func requestFrom(remote string, local net.Addr) *http.Request {
	r := httptest.NewRequest("POST", "http://127.0.0.1:4151/", nil)
	r.RemoteAddr = remote
	return r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, local))
}

var ownAddress = &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 4151}

func TestHostsJudgeTheSourceAddress(t *testing.T) {
	tests := []struct {
		list, remote string
		unix         bool
		want         bool
	}{
		{"127.0.0.1/8", "127.0.0.1:5000", false, true},
		{"127.0.0.1/8", "127.9.9.9:5000", false, true},
		{"127.0.0.1/8", "[::1]:5000", false, true},
		{"127.0.0.1/8", "[::ffff:127.0.0.1]:5000", false, true},
		{"127.0.0.1/8", "10.0.0.1:5000", false, false},
		{"127.0.0.1/8", "[fe80::1%eth0]:5000", false, false},
		{"127.0.0.1/8", "@", true, true},
		{"127.0.0.1/8", "", true, true},
		{"127.0.0.1/8", "", false, false},
		{"10.0.0.0/8", "10.0.0.1:5000", false, true},
		{"10.0.0.0/8", "127.0.0.1:5000", false, false},
		{"10.0.0.0/8", "[::1]:5000", false, false},
		{"10.0.0.0/8", "@", true, false},
		{"127.0.0.0/8, 10.0.0.0/8", "10.0.0.1:5000", false, true},
		{"10.0.0.0/8,127.0.0.0/8", "[::1]:5000", false, true},
		{"10.0.0.0/8,127.0.0.0/8", "192.0.2.1:5000", false, false},
		{"::ffff:10.0.0.0/104", "10.0.0.1:5000", false, true},
		{"0.0.0.0/0", "8.8.8.8:5000", false, true},
		{"::1/128", "[::1]:5000", false, true},
		{"::/0", "10.0.0.1:5000", false, false},
		{"fe80::/10", "[fe80::1%eth0]:5000", false, true},
		{"10.0.0.1", "10.0.0.1:5000", false, true},
		{"10.0.0.1", "10.0.0.2:5000", false, false},
		{"[2001:db8::1]", "[2001:db8::1]:5000", false, true},
		{"localhost", "127.0.0.1:5000", false, true},
		{"localhost", "10.0.0.1:5000", false, false},
		{"127.0.0.1/8", "10.0.0.7:5000", false, false},
		{"", "127.0.0.1:5000", false, false},
		{"", "@", true, false},
	}
	for _, tt := range tests {
		var local net.Addr = ownAddress
		if tt.unix {
			local = &net.UnixAddr{Net: "unix", Name: "/run/nsqd.sock"}
		}
		r := requestFrom(tt.remote, local)
		if tt.unix {
			r.Host = "any-name"
		}
		if denial := parseHosts(t, tt.list).CheckRequest(r); (denial == nil) != tt.want {
			t.Errorf("%+v: got %v", tt, denial)
		}
	}
}

func TestHostsTrustTheClustersOwnHosts(t *testing.T) {
	h := parseHosts(t, "")
	h.Cluster = func() []string { return []string{"", "10.0.0.1", "::ffff:10.0.0.2"} }
	for remote, want := range map[string]bool{
		"127.0.0.1:1": true, "[::1]:1": true, "10.0.0.1:1": true, "10.0.0.2:1": true, "10.0.0.7:1": true, "10.0.0.3:1": false, "": false,
	} {
		if denial := h.CheckRequest(requestFrom(remote, ownAddress)); (denial == nil) != want {
			t.Errorf("%q: got %v, want trusted = %v", remote, denial, want)
		}
	}
	const want = "the address 10.0.0.3 is not in nsqd's --allow-config-from-cidr"
	if got := h.CheckRequest(requestFrom("10.0.0.3:1", ownAddress)).Response(403, "FORBIDDEN").Header.Get(ReasonHeader); got != want {
		t.Errorf("got the reason %q, want %q", got, want)
	}
}

func TestHostsRefuseProxiesAndWebPages(t *testing.T) {
	const loopback, listed, usual, all = "127.0.0.1", "10.0.0.1", "127.0.0.0/8,10.0.0.1,admin.example", "0.0.0.0/0"
	tests := []struct {
		list, from, host string
		header           string // names and values
		old              bool   // HTTP/1.0
		want             string // a part of the refusal
	}{
		{list: usual, from: loopback, host: "localhost:4151"},
		{list: usual, from: loopback, host: "a.localhost"},
		{list: usual, from: loopback, host: "[::1]:4151"},
		{list: usual, from: loopback, host: "10.0.0.7:4151"},
		{list: usual, from: loopback, host: "NSQ1.example.:4151"},
		{list: usual, from: loopback, host: "admin.example"},
		{list: usual, from: loopback, host: "page.example:4151", want: "page.example"},
		{list: usual, from: loopback, host: "localhost.page.example", want: "page.example"},
		{list: usual, from: listed, host: "balancer.example"},
		{list: usual, from: listed, host: "page.example", header: "Origin http://page.example", want: "page.example"},
		{list: usual, from: listed, host: "page.example", header: "Accept-Language en", want: "page.example"},
		{list: usual, from: listed, host: "admin.example", header: "Accept-Language en"},

		{list: usual, from: loopback, host: "localhost:1", header: "Origin http://localhost:1"},
		{list: usual, from: loopback, host: "localhost:1", header: "Origin null Sec-Fetch-Site same-origin"},
		{list: usual, from: loopback, host: "localhost:1", header: "Origin http://localhost:2", want: "Origin"},
		{list: usual, from: loopback, host: "localhost:1", header: "Origin null", want: "Origin"},
		{list: usual, from: listed, host: "localhost:1", header: "Origin http://page.example", want: "Origin"},
		{list: all, from: listed, host: "localhost:1", header: "Origin http://page.example", want: "Origin"},

		{list: usual, from: loopback, host: "localhost", header: "X-Forwarded-For 127.0.0.1", want: "X-Forwarded-For"},
		{list: usual, from: loopback, host: "localhost", header: "Via 1.1", want: "Via"},
		{list: usual, from: listed, host: "localhost", header: "Forwarded for=10.0.0.1", want: "Forwarded"},
		{list: all, from: loopback, host: "localhost", header: "X-Forwarded-Host proxy.example Origin https://proxy.example"},
		{list: usual, from: loopback, host: "127.0.0.1", old: true, want: "HTTP/1.0"},
		{list: all, from: loopback, host: "proxy.example", old: true},
	}
	for _, tt := range tests {
		h := parseHosts(t, tt.list)
		h.Aliases = []string{"nsq1.example"}
		r := requestFrom(tt.from+":5000", ownAddress)
		r.Host = tt.host
		if tt.old {
			r.ProtoMinor = 0
		}
		for words := strings.Fields(tt.header); len(words) > 0; words = words[2:] {
			r.Header.Set(words[0], words[1])
		}
		if denial := h.CheckAddress(r); denial != nil {
			t.Errorf("%+v: the address alone is refused: %v", tt, denial)
		}

		denial := h.CheckRequest(r)
		if (denial == nil) != (tt.want == "") {
			t.Errorf("%+v: got %v", tt, denial)
		}
		for _, part := range []string{tt.want, tt.from, "--allow-config-from-cidr"} {
			if denial != nil && !strings.Contains(denial.Error(), part) {
				t.Errorf("%+v: the refusal %q lacks %q", tt, denial, part)
			}
		}
	}
}

func TestInvalidHostListsNameTheFlag(t *testing.T) {
	for _, list := range []string{",", "10.0.0.0/33", "10.0.0", "0.0.0.0", "host:4151", "http://host", "*.example", "10.0.0.0/8,a/b"} {
		if _, err := ParseHosts(list); err == nil || !strings.Contains(err.Error(), "--allow-config-from-cidr") {
			t.Errorf("%q: got %v, want an error that names the flag", list, err)
		}
	}
}
