package lookup

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/server/tlsconfig"
)

// A refusal is the result of a failed CheckRenewal, which reuses it for up to deniedBackoff.
type refusal struct {
	config    *tls.Config // has the refused certificate
	committed int         // the number of links that had a committed registration
	at        time.Time
	err       error
}

// CheckRenewal asks the nsqlookupds whether this nsqd may register with a renewed certificate. before has the previous
// certificate, and after has the renewed one. An nsqlookupd that does not respond within callTimeout is ignored.
//
// It returns an error if the renewal loses an nsqlookupd and gains none. An nsqlookupd is lost if it denies the renewed
// certificate but not the previous one. It is gained if it accepts the renewed certificate and denies the previous one.
// A refused certificate stays refused while no nsqlookupd responds.
func (c *Client) CheckRenewal(before, after *tlsconfig.Configs) error {
	if c.config.TLS == nil { // the nsqd presents no certificate to its nsqlookupds
		return nil
	}

	// A certificate is tested with an HTTP request to a route that only nsqraft's nsqlookupd has. Upstream nsqlookupds
	// and those without a known HTTP address are therefore omitted.
	links := slices.DeleteFunc(c.list(), func(l *link) bool { return !l.isNsqraft() || l.httpAddress() == "" })
	committed := 0 // the number of links whose nsqlookupd has committed this nsqd's registration
	for _, l := range links {
		if l.committed() {
			committed++
		}
	}

	// The nsqd repeats a failed reload of its certificate every second, and the nsqlookupds log each denial. A recent
	// refusal of the same certificate is therefore reused. It is not reused if the number of committed links has
	// changed, because that suggests that the nsqlookupds now grant access to other certificates.
	last := c.secured.refusal.Load()
	refused := last != nil && tlsconfig.SameCertificate(last.config, after.Client)
	if refused && time.Since(last.at) < deniedBackoff && last.committed == committed {
		return last.err
	}

	answered, err := c.compareCertificates(links, before, after)
	switch {
	case refused && !answered: // a restart of the nsqlookupds does not give the certificate its role
		return last.err
	case err != nil:
		c.secured.refusal.Store(&refusal{after.Client, committed, time.Now(), err})
	default:
		c.secured.refusal.Store(nil)
	}
	return err
}

// compareCertificates is CheckRenewal for the given links, without the reuse of a result. answered is true if any
// nsqlookupd has accepted or denied the renewed certificate.
func (c *Client) compareCertificates(links []*link, before, after *tlsconfig.Configs) (answered bool, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, callTimeout)
	defer cancel()
	previous, renewed := make([]error, len(links)), make([]error, len(links))
	var probes sync.WaitGroup
	for i, l := range links {
		probes.Go(func() { renewed[i] = l.probe(ctx, after.Client) })
		if before.Usable() { // otherwise its denial would hide that of the renewal
			probes.Go(func() { previous[i] = l.probe(ctx, before.Client) })
		}
	}
	probes.Wait()

	var first error
	for i, l := range links {
		answered = answered || renewed[i] == nil || deniesCertificate(renewed[i])
		lost := deniesCertificate(renewed[i]) && !deniesCertificate(previous[i])
		switch {
		case renewed[i] == nil && deniesCertificate(previous[i]): // the renewal gains this nsqlookupd
			return true, nil
		case lost && first == nil:
			first = explainDenial(l.addr, renewed[i])
		}
	}
	return answered, first
}

// probe returns nil if the nsqlookupd gives the role nsqd to a client with config. The request requires
// that role, and changes nothing because it has no body.
func (l *link) probe(ctx context.Context, config *tls.Config) error {
	req := l.newRequest(ctx, http.MethodPost, "/replication", nil)
	raw, err := l.client.Dial(ctx, req.URL.Host)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()

	config = config.Clone()
	config.ServerName = req.URL.Hostname()
	conn := tls.Client(raw, config)
	if err := conn.Handshake(); err != nil {
		return err
	}
	// An http.Transport could return the failed write instead of the TLS alert that explains it.
	send := func(req *http.Request) (*http.Response, error) {
		req.Write(conn) // the read fails too
		return http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxAnswer)), req)
	}
	resp, err := l.do(send, req, http.StatusBadRequest)
	if err != nil {
		return err
	}
	resp.Body.Close()
	return nil
}

// deniesCertificate reports whether the error of a probe denies access.
func deniesCertificate(err error) bool {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
	}
	return tlsconfig.RejectedByPeer(err)
}

// explainDenial adds the fix to an error for which deniesCertificate is true.
func explainDenial(addr string, err error) error {
	e, ok := errors.AsType[*StatusError](err)
	if ok && e.Status == http.StatusForbidden {
		_, reason, _ := strings.Cut(e.Text, e.Code()+": ")
		return fmt.Errorf("nsqlookupd %s denies access: %s; "+
			"give the certificate the role nsqd in the members' --auth-file, or issue it with its previous name",
			addr, strings.TrimRight(reason, "\"}\n"))
	}
	// With 401, crypto/tls has withheld the certificate, because the nsqlookupd did not list its CA.
	return fmt.Errorf("nsqlookupd %s does not trust it; check it with nsqctl tls show, "+
		"and check that the members' --tls-root-ca-file has its CA", addr)
}
