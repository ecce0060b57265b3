package ca

// An Error is a failure that the caller can fix by passing other arguments.
type Error struct {
	Reason Reason
	Err    error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// A Reason classifies an Error.
type Reason int

// The reasons of an Error.
const (
	NoAuthority     Reason = iota // the directory has no CA
	FileExists                    // a certificate or key would be overwritten
	OtherIssuer                   // the certificate was not issued by this CA
	InvalidHost                   // a host is neither a DNS name nor an IP address
	InvalidArgument               // the certificate name or the validity period is invalid
)
