package typed

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
)

// Address returns an error unless text is a <host>:<port> to connect to or listen on. The host
// may be empty, meaning the local host or all its addresses. The port may be 0 or a service
// name.
func Address(text string) error {
	if strings.Contains(text, "://") {
		return fmt.Errorf("%q must be host:port, without a scheme", text)
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil || port == "" {
		return fmt.Errorf("%q must be host:port", text)
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("%q must be host:port, and %q is not a valid port", text, port)
	}
	if host == "" {
		return nil
	}
	if err := oneHost(host); err != nil {
		return fmt.Errorf("%q must be host:port: %w", text, err)
	}
	return nil
}

// ListenAddress returns text as a <host>:<port> to listen on. An empty port selects a free
// one, with a warning.
func ListenAddress(w *Warnings, flag, text string) (string, error) {
	if host, port, err := net.SplitHostPort(text); text == "" || (err == nil && port == "") {
		w.Addf("--%s %q has no port; listening on a random port", flag, text)
		text = net.JoinHostPort(host, "0")
	}
	if err := Address(text); err != nil {
		return text, fmt.Errorf("--%s %w", flag, err)
	}
	return text, nil
}

// Socket reports whether text clearly names a unix socket: it contains a slash, ends in .sock
// or .socket, or begins with the @ of an abstract socket.
func Socket(text string) bool {
	if strings.HasPrefix(text, "@") {
		return true
	}
	if strings.HasSuffix(text, "/") { // a directory, or an address with a stray trailing slash
		return false
	}
	isPath := strings.Contains(text, "/") && !strings.Contains(text, "://")
	return isPath || strings.HasSuffix(text, ".sock") || strings.HasSuffix(text, ".socket")
}

// Listener is ListenAddress for a flag that also accepts a unix socket. As in upstream nsqd,
// any file name that is not <host>:<port> is a socket. Socket is true of the result then.
func Listener(w *Warnings, flag, text string) (string, error) {
	if Socket(text) {
		return text, nil
	}
	if _, _, err := net.SplitHostPort(text); err != nil && text != "" && !strings.Contains(text, "/") {
		w.Addf("--%s %q is not host:port; listening on a unix socket of that name in the working directory", flag, text)
		return "./" + text, nil
	}
	return ListenAddress(w, flag, text)
}

// Reachable is like Address, but also requires an address that other hosts can dial: a host
// that is not a wildcard, and a nonzero port.
func Reachable(text string) error {
	if err := Address(text); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(text)
	if host == "" || port == "0" {
		return fmt.Errorf("%q must include a host and a nonzero port that other hosts can connect to", text)
	}
	return reachable(host)
}

// Endpoint returns an error unless text is a valid Address or an http or https URL.
func Endpoint(text string) error {
	if !strings.Contains(text, "://") {
		return Address(text)
	}
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return fmt.Errorf("%q must be host:port or an http or https URL", text)
	}
	return nil
}

// CompleteEndpoint converts the abbreviated HTTP addresses that upstream NSQ accepts into
// the form that Endpoint requires. An empty host becomes 127.0.0.1, and an address with a
// path, a query, a user or an empty port gets the scheme http. Other texts are unchanged.
func CompleteEndpoint(text string) string {
	u, err := url.Parse(WithScheme(text))
	if err != nil || u.Host == "" {
		return text
	}
	if u.Hostname() == "" {
		u.Host = "127.0.0.1" + u.Host
		if Address(text) == nil {
			return u.Host
		}
		return u.String()
	}
	if strings.ContainsAny(text, "/?@") || strings.HasSuffix(text, ":") {
		return WithScheme(text)
	}
	return text
}

// WithScheme returns address with the scheme http, unless it has a scheme.
func WithScheme(address string) string {
	if strings.Contains(address, "://") {
		return address
	}
	return "http://" + address
}

// Host validates text as a host name or IP address that other hosts can dial. It returns the
// host without the brackets of an IPv6 address.
func Host(text string) (string, error) {
	host := text
	if inner, ok := strings.CutPrefix(text, "["); ok {
		inner, ok = strings.CutSuffix(inner, "]")
		if ok {
			host = inner
		}
	}
	if _, err := netip.ParseAddr(host); err != nil {
		if strings.Contains(host, "://") {
			return "", fmt.Errorf("%q must be a host, without a scheme", text)
		}
		if strings.Contains(host, ":") {
			return "", fmt.Errorf("%q must be a host, without a port", text)
		}
	}
	if err := oneHost(host); err != nil {
		return "", fmt.Errorf("%q must be a host: %w", text, err)
	}
	return host, reachable(host)
}

// oneHost returns an error if host cannot be a single host name or IP address.
func oneHost(host string) error {
	if host == "" {
		return errors.New("the host is empty")
	}
	if i := strings.IndexFunc(host, func(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(`,;/\?#@"'=`, r) }); i >= 0 {
		return fmt.Errorf("a host name cannot contain %q", host[i])
	}
	if strings.Contains(host, "*") || strings.Contains(host, "..") {
		return errors.New("invalid host name")
	}
	if _, err := netip.ParseAddr(host); err != nil && strings.Contains(host, ".") && strings.Trim(host, "0123456789.") == "" {
		return errors.New("invalid IP address")
	}
	return nil
}

// errUnspecified is the error for wildcard addresses, which are valid only for listening.
var errUnspecified = errors.New("0.0.0.0 and :: are wildcard addresses; other hosts cannot connect to them")

func reachable(host string) error {
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		return errUnspecified
	}
	return nil
}
