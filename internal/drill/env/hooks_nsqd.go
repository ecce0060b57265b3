package env

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"nsqraft/internal/api/wire"
)

// locateNSQD returns n with the addresses that the nsqd reports. HTTP becomes the HTTPS address
// if the nsqd requires TLS. TCP is "" if /info is unreadable or has no TCP port. That is not an
// error, because a run that only observes does not need it.
func locateNSQD(ctx context.Context, n Node) Node {
	n.TCP = ""
	u, err := url.Parse(n.URL())
	if err != nil {
		return n
	}
	at := func(port int) string { return net.JoinHostPort(u.Hostname(), strconv.Itoa(port)) }
	info := infoOf(ctx, n)
	if !n.Secure() && info.HTTPSPort > 0 {
		n.HTTP = "https://" + at(info.HTTPSPort)
		info = infoOf(ctx, n)
	}
	given, _ := strconv.Atoi(u.Port())
	switch {
	case info.TCPPort <= 0:
	case !n.Secure() && info.HTTPPort != given:
		// The ports are forwarded, as for a container, so the nsqd cannot know the TCP port
		// that clients use. The preflight check verifies this one.
		n.TCP = at(given - 1)
	default:
		n.TCP = at(info.TCPPort)
	}
	return n
}

// nsqdInfo is an nsqd's response to /info.
type nsqdInfo struct {
	wire.Info
	HTTPSPort int `json:"https_port"` // set if the nsqd refuses plain HTTP
}

// infoOf returns n's response to /info, or the zero value if there is no valid response.
func infoOf(ctx context.Context, n Node) (info nsqdInfo) {
	ctx, cancel := context.WithTimeout(ctx, n.Limit(askWithin))
	defer cancel()
	a, err := ask(ctx, askWithin, http.MethodGet, n, "/info")
	if err != nil || json.Unmarshal(a.Body, &info) != nil {
		return nsqdInfo{}
	}
	return info
}
