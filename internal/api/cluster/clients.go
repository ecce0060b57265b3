package cluster

// ClientAccess describes the clients that one daemon has refused, and the certificates that it has
// accepted. Both lists are bounded and sorted by name.
type ClientAccess struct {
	Refused      []RefusedClient     `json:"refused,omitempty"`
	Certificates []ClientCertificate `json:"certificates,omitempty"`
}

// A RefusedClient describes the refusals of one name for one reason.
type RefusedClient struct {
	Name string `json:"name"` // of the certificate or user; empty for an anonymous client
	// Verified is true if a trusted CA or --auth-file confirms Name. Otherwise, anyone may have chosen it.
	Verified bool          `json:"verified"`
	Reason   RefusalReason `json:"reason"`
	Ongoing  bool          `json:"ongoing"` // the client keeps trying

	// The latest series of attempts. Durations are seconds before the response.
	Count      uint64  `json:"count"`
	SinceFirst float64 `json:"since_first_seconds"`
	SinceLast  float64 `json:"since_last_seconds"`
	Address    string  `json:"last_address"`
	Topic      string  `json:"last_topic,omitempty"`
}

// A RefusalReason is the reason for which a daemon refused a client.
type RefusalReason string

// The values of RefusalReason.
const (
	CertificateExpired     RefusalReason = "expired" // or one of its issuers
	CertificateNotYetValid RefusalReason = "not_yet_valid"
	CertificateRevoked     RefusalReason = "revoked"
	CertificateCARemoved   RefusalReason = "ca_removed" // the daemon accepted it before a reload removed its CA
	CertificateUnknownCA   RefusalReason = "unknown_ca"
	CertificateInvalid     RefusalReason = "invalid" // for example, it is only for servers
	CertificateMissing     RefusalReason = "no_certificate"
	PublishDenied          RefusalReason = "publish_denied"
	SubscribeDenied        RefusalReason = "subscribe_denied"
	TokenUnknown           RefusalReason = "unknown_token" // of a publish; the name is that of the certificate, such as a proxy's
	TLSRequired            RefusalReason = "tls_required"  // a lookup used plain HTTP
)

// RefusalReasons lists the values of RefusalReason.
var RefusalReasons = []RefusalReason{
	CertificateExpired, CertificateNotYetValid, CertificateRevoked, CertificateCARemoved, CertificateUnknownCA,
	CertificateInvalid, CertificateMissing, PublishDenied, SubscribeDenied, TokenUnknown, TLSRequired,
}

// A ClientCertificate describes the recently accepted certificates with one name. Times are Unix seconds.
//
// A client may connect to another daemon after a renewal. Its expiry is therefore the earliest InUse of
// all daemons or, if there is none, their latest Newest.
type ClientCertificate struct {
	Name    string `json:"name"`
	InUse   int64  `json:"in_use_expires,omitempty"` // the earliest expiry of those in use; 0 if none is
	Newest  int64  `json:"newest_expires"`           // the latest expiry
	Address string `json:"last_address"`             // of the certificate of InUse, or else of Newest
}

// ClientTrust describes how a daemon verifies the certificates of its clients.
type ClientTrust struct {
	Verifies    bool     `json:"verifies"`              // it asks for a certificate and verifies it
	Authorities []string `json:"authorities,omitempty"` // SHA-256 hashes of the certificates in its CA file, in hexadecimal
	Revoked     []string `json:"revoked,omitempty"`     // decimal serial numbers that its CA file revokes
}
