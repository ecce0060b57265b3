// Package clientwatch records the clients that a daemon refuses, and the expiry of the client certificates
// that it accepts. The daemon reports both in its API and its metrics, so that nsqctl, nsqadmin and
// Prometheus use the same facts.
//
// Anyone who reaches a port can present a certificate with any name. Such unverified names have their own
// small table, and never appear in metrics.
package clientwatch

import (
	"strings"
	"sync"
	"time"
	"unicode"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/tlsconfig"
)

const (
	// retention is how long a client is reported after its last attempt. It covers a daily job.
	retention = 25 * time.Hour
	// maxText limits a recorded name or topic, in bytes. It is the maximum length of a host name.
	maxText = 253
)

// A Recorder holds the records of one daemon. It is safe for concurrent use. A nil Recorder records nothing.
type Recorder struct {
	trust func() *tlsconfig.Trust

	mu                   sync.Mutex
	totals               map[cluster.RefusalReason]uint64
	verified, unverified refusalTable
	certificates         map[fingerprint]*certificate
}

// New returns an empty Recorder. trust returns the CAs that currently verify clients, or nil for the system's.
func New(trust func() *tlsconfig.Trust) *Recorder {
	return &Recorder{
		trust:        trust,
		totals:       make(map[cluster.RefusalReason]uint64),
		verified:     make(refusalTable),
		unverified:   make(refusalTable),
		certificates: make(map[fingerprint]*certificate),
	}
}

// HandshakeFailed records the error of a TLS handshake with the client at address, if the daemon rejected or
// missed its certificate. It ignores other errors, such as those that port probes cause.
func (r *Recorder) HandshakeFailed(address string, err error) {
	if r == nil {
		return
	}
	trust := r.trust()
	leaf, reason := trust.Rejection(err)
	if reason == "" {
		return
	}

	refusal := Refusal{Reason: reason, Address: address}
	if leaf != nil {
		refusal.Name = tlsconfig.NameOf(leaf)
	}
	switch reason {
	case cluster.CertificateExpired, cluster.CertificateNotYetValid, cluster.CertificateRevoked:
		refusal.Verified = true
	case cluster.CertificateUnknownCA:
		if trust.Recheck(r.acceptedAs(leaf)) != nil {
			refusal.Reason = cluster.CertificateCARemoved
			refusal.Verified = true
		}
	}
	r.Refuse(refusal)
}

// Report returns the current records, or nil if there are none.
func (r *Recorder) Report() *cluster.ClientAccess {
	if r == nil {
		return nil
	}
	report := &cluster.ClientAccess{Refused: r.reportRefusals(), Certificates: r.reportCertificates()}
	if len(report.Refused)+len(report.Certificates) == 0 {
		return nil
	}
	return report
}

// printable returns the start of text as valid UTF-8 without control characters. The result does not share
// the memory of text, which may be large.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text[:min(len(text), maxText)] {
		if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			r = '?'
		}
		b.WriteRune(r)
	}
	return b.String()
}
