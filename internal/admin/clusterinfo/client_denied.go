package clusterinfo

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"nsqraft/internal/server/access"
)

// retryDenied repeats a request that an nsqd has denied with resp, if the Client can remove the
// cause: it presents its certificate on the HTTPS port, sends NSQDToken, or connects from loopback.
// It returns the last response and closes the others.
func (c *Client) retryDenied(
	ctx context.Context, address string, base *url.URL, q *request, resp *http.Response,
) (_ *http.Response, err error) {
	if secure := httpsURL(base, resp); secure != nil && c.hasTLS() {
		resp.Body.Close()
		if resp, err = c.send(ctx, secure, q); err != nil {
			return nil, err
		}
		base = secure
		c.setAlternativeURL(address, secure)
	}

	if c.challenges(address, resp) && c.trusts(base, originIn(ctx)) {
		c.noteChallenge(base)
		resp.Body.Close()
		if resp, err = c.send(ctx, base, q); err != nil {
			return nil, err
		}
	}

	if hostRefusal(resp.StatusCode, resp.Header) == "" || !(q.onHost.Load() || q.aliased.Load()) {
		return resp, nil
	}

	// The nsqd runs on this host, and --allow-config-from-cidr allows only loopback by default. The
	// destination stays the same, because the nsqd may not listen on loopback, and its certificate
	// may not list it. From loopback, a daemon accepts only its own names as the Host header.
	if q.onHost.Load() {
		ctx = context.WithValue(ctx, fromLoopbackKey{}, true)
	}
	q.host = "localhost"
	local, err := c.send(ctx, base, q)
	q.host = ""
	if err != nil && !q.sent.Load() {
		return resp, nil // the denial is the more useful error
	}
	resp.Body.Close()
	return local, err
}

// httpsURL returns the URL at which the nsqd that sent resp from base accepts certificates, or nil
// if resp names none.
func httpsURL(base *url.URL, resp *http.Response) *url.URL {
	port := resp.Header.Get(access.HTTPSPortHeader)
	if _, err := strconv.ParseUint(port, 10, 16); err != nil || resp.StatusCode != http.StatusUnauthorized {
		return nil
	}
	secure := *base
	secure.Scheme, secure.Host = "https", net.JoinHostPort(base.Hostname(), port)
	return &secure
}

// challenges reports whether resp denies a request to an nsqd that NSQDToken was not sent with. An nsqd
// that requires TLS never issues such a denial in plaintext, so it never receives the token in plaintext.
func (c *Client) challenges(address string, resp *http.Response) bool {
	denied := resp.StatusCode == http.StatusUnauthorized || (resp.StatusCode == http.StatusForbidden && !deniesAddress(resp))
	return denied && c.opts.NSQDToken != "" && resp.Request.Header.Get("Authorization") == "" && !c.isLookupd(address, "")
}

// noteChallenge makes later requests to the nsqd at base carry NSQDToken.
func (c *Client) noteChallenge(base *url.URL) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.challenged) >= maxAlternativeURLs {
		clear(c.challenged)
	}
	c.challenged[base.Host] = true
}

// wantsNSQDToken reports whether the nsqd at base has asked for credentials.
func (c *Client) wantsNSQDToken(base *url.URL) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opts.NSQDToken != "" && c.challenged[base.Host]
}

// A stranger is a client that the caller's own --allow-config-from-cidr has refused.
type stranger struct {
	ip     netip.Addr
	denial error
}

type strangerKey struct{}

// OnBehalfOf returns a context whose requests are marked as forwarded for ip, which the caller has refused
// with denial. Daemons without an --auth-file then allow only what upstream NSQ allows.
func OnBehalfOf(ctx context.Context, ip netip.Addr, denial error) context.Context {
	return context.WithValue(ctx, strangerKey{}, stranger{ip, denial})
}

// hostRefusal returns the reason in a response with which --allow-config-from-cidr refuses a request, or "". A refused
// cluster-wide pause has status 404. With other statuses, the header explains errors such as a full queue.
func hostRefusal(status int, header http.Header) string {
	if status != http.StatusForbidden && status != http.StatusNotFound {
		return ""
	}
	return header.Get(access.ReasonHeader)
}

func deniesAddress(resp *http.Response) bool {
	return resp.StatusCode == http.StatusForbidden && resp.Header.Get(access.ReasonHeader) != ""
}

// DeniedRole reports whether err is a denial because of the client's role in an --auth-file.
func DeniedRole(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	if !ok || e.reason() != "" {
		return false
	}
	return e.Status == http.StatusUnauthorized || (e.Status == http.StatusForbidden && strings.HasPrefix(e.Text, "FORBIDDEN: "))
}

// DeniedHost reports whether err is a refusal by a daemon's --allow-config-from-cidr.
func DeniedHost(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.reason() != ""
}

// KeepLoopback completes the advice to add a host to --allow-config-from-cidr.
const KeepLoopback = "nsqd's list replaces its default, so keep 127.0.0.0/8 in it"

// DeadLetterAccess names all that nsqd requires for changing dead letters, or for listing them if change is
// false. A denial names only the first requirement that the client fails.
func DeadLetterAccess(change bool) string {
	const addresses = "nsqd serves dead letters only to addresses in its --allow-config-from-cidr, by default its own host; "
	if change {
		return addresses + "with --auth-file, changing them requires the role admin"
	}
	return addresses + "with --auth-file, listing them requires the role operator"
}

// RequiringAdmin returns err, the error of a read that prepares a deletion, move or redrive of messages. If
// it is a denial, its text names the role admin, which the change requires, instead of the role for the read.
func RequiringAdmin(err error) error {
	if !DeniedRole(err) {
		return err
	}
	return adminDenial{err}
}

type adminDenial struct{ err error }

func (e adminDenial) Unwrap() error { return e.err }

func (e adminDenial) Error() string {
	return strings.ReplaceAll(e.err.Error(), "role operator is required", "role admin is required")
}

// DeniedMessages reports whether err is an nsqd's denial of access to messages, because of the client's
// role or address.
func DeniedMessages(err error) bool { return DeniedRole(err) || errors.Is(err, ErrNotAllowed) }

// CertificateUnused reports whether err is the denial of a request that was anonymous because it used plain
// HTTP, although the Client has a certificate.
func CertificateUnused(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.certificateUnused
}

// withinHost reports whether conn leads to one of this host's addresses other than loopback. The
// system then selects that address as the source too.
func withinHost(conn net.Conn) bool {
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)
	return local != nil && remote != nil && local.IP.Equal(remote.IP) && !local.IP.IsLoopback()
}

// fromLoopbackKey marks the context of a request whose source address must be loopback.
type fromLoopbackKey struct{}

// dialFromLoopback connects from 127.0.0.1, or from ::1, to one of this host's addresses.
func dialFromLoopback(ctx context.Context, network, address string) (conn net.Conn, err error) {
	for _, source := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}
		if conn, err = dialer.DialContext(ctx, network, address); err == nil {
			break
		}
	}
	return conn, err
}
