package clientwatch

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/tlsconfig"
)

// maxCertificates limits the recorded certificates. Each holds its parsed chain, of a few KiB.
const maxCertificates = 1000

type fingerprint [sha256.Size]byte

// A certificate is a client certificate that the daemon has accepted.
type certificate struct {
	name    string
	chain   []*x509.Certificate // as verified in the latest handshake
	expires time.Time
	address string

	connections int      // that are open
	closes      activity // of its connections
	ofNSQD      bool
}

func (c *certificate) inUse(now time.Time) bool { return c.connections > 0 || c.closes.active(now) }

func (c *certificate) state() tls.ConnectionState {
	return tls.ConnectionState{PeerCertificates: c.chain[:1], VerifiedChains: [][]*x509.Certificate{c.chain}}
}

// A Connection is an open connection with a verified client certificate. The zero value does nothing.
type Connection struct {
	recorder    *Recorder
	certificate *certificate
}

// Connected records the certificate of a completed handshake with the client at address, if it was
// verified. The caller must close the result once.
func (r *Recorder) Connected(address string, state *tls.ConnectionState) Connection {
	leaf := tlsconfig.Peer(state)
	if r == nil || leaf == nil {
		return Connection{}
	}
	key := sha256.Sum256(leaf.Raw)
	chain := slices.MaxFunc(state.VerifiedChains, func(a, b []*x509.Certificate) int { return expiry(a).Compare(expiry(b)) })

	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.certificates[key]
	if c == nil {
		c = &certificate{name: printable(tlsconfig.NameOf(leaf))}
		r.certificates[key] = c
	}
	c.chain = chain
	c.expires = expiry(chain)
	c.address = address
	c.connections++
	if len(r.certificates) > maxCertificates {
		evict(r.certificates, lessUrgent)
	}
	return Connection{r, c}
}

// lessUrgent orders the certificates for eviction: first those that have had no connection for longest, and
// then those that expire last.
func lessUrgent(a, b *certificate) bool {
	switch {
	case a.connections > 0 && b.connections > 0:
		return a.expires.After(b.expires)
	case a.connections == 0 && b.connections == 0:
		return a.closes.last.Before(b.closes.last)
	}
	return a.connections == 0
}

// expiry returns the earliest expiry in a verified chain. It omits the CA, which is in the daemon's file
// and can be renewed without the client.
func expiry(chain []*x509.Certificate) time.Time {
	presented := chain[:max(1, len(chain)-1)]
	return slices.MinFunc(presented, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// FromNSQD records that the certificate belongs to an nsqd. Reports omit it, because that nsqd reports its
// own expiry, and may keep its connections after a renewal.
func (c Connection) FromNSQD() {
	if c.recorder == nil {
		return
	}
	c.recorder.mu.Lock()
	defer c.recorder.mu.Unlock()
	c.certificate.ofNSQD = true
}

// Close records that the connection has closed.
func (c Connection) Close() {
	if c.recorder == nil {
		return
	}
	c.recorder.mu.Lock()
	defer c.recorder.mu.Unlock()
	c.certificate.connections--
	c.certificate.closes.add(time.Now())
}

// acceptedAs returns the chain with which leaf was last accepted, or the zero value if it is not recorded.
func (r *Recorder) acceptedAs(leaf *x509.Certificate) tls.ConnectionState {
	key := sha256.Sum256(leaf.Raw)
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.certificates[key]; c != nil {
		return c.state()
	}
	return tls.ConnectionState{}
}

// recentCertificates returns copies of the records of the applications' certificates, sorted by name and
// expiry. It omits those that have no connection and cannot get one, because their use is a refusal.
func (r *Recorder) recentCertificates(now time.Time) (recent []certificate) {
	r.mu.Lock()
	for _, c := range r.certificates {
		if !c.ofNSQD && (c.connections > 0 || now.Sub(c.closes.last) < retention) {
			recent = append(recent, *c)
		}
	}
	r.mu.Unlock()

	recent = slices.DeleteFunc(recent, func(c certificate) bool {
		return c.connections == 0 && (now.After(c.expires) || r.trust().Recheck(c.state()) != nil)
	})
	slices.SortFunc(recent, func(a, b certificate) int { return cmp.Or(cmp.Compare(a.name, b.name), a.expires.Compare(b.expires)) })
	return recent
}

func (r *Recorder) reportCertificates() (all []cluster.ClientCertificate) {
	now := time.Now()
	for _, c := range r.recentCertificates(now) {
		if len(all) == 0 || all[len(all)-1].Name != c.name {
			all = append(all, cluster.ClientCertificate{Name: c.name})
		}
		entry := &all[len(all)-1]
		entry.Newest = c.expires.Unix()
		if entry.InUse != 0 {
			continue
		}
		entry.Address = c.address
		if c.inUse(now) {
			entry.InUse = c.expires.Unix()
		}
	}
	return all
}
