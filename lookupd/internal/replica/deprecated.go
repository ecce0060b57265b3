package replica

import (
	"crypto/tls"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/lookupd/internal/presence"
)

// No program uses the names in this file. They remain because they were released.

// Absences returns the recorded absences of the 30 days before now, oldest first. Some of the nsqds
// may have returned.
//
// Deprecated: Use the Absent field of Member.ClusterStatus.
func Absences(v *fsm.View, now time.Time) []cluster.Absence { return presence.Absences(v, now) }

// HalfTaken returns the failovers that are incomplete because the replica is absent too.
//
// Deprecated: Member.ClusterStatus reports the failovers.
func HalfTaken(v *fsm.View, now time.Time) []cluster.Copy { return presence.Interrupted(v, now) }

// Registered reports whether an nsqd with the given HTTP address is registered.
//
// Deprecated: Use fsm.View.Producers.
func Registered(v *fsm.View, address string) bool { return presence.RosterOf(v).Has("", address) }

// Renewals returns mutations that record again the audit log entries that are about to be evicted
// but still hold state. All members compute the same mutations.
//
// Deprecated: nsqlookupd renews these entries itself.
func Renewals(v *fsm.View, now time.Time) []*fsmpb.Mutation { return presence.Renewals(v, now) }

// OpenStorage is OpenStorageWith for LogStoreWAL.
//
// Deprecated: Use OpenStorageWith.
func OpenStorage(dir, node string, fail func(error), took prometheus.Observer, log hclog.Logger) (*Storage, error) {
	return OpenStorageWith(LogStoreWAL, dir, node, fail, took, log)
}

// Certificates holds the certificate and the CA for mutual TLS between members. Both sides of a
// connection must present a certificate signed by that CA.
//
// Deprecated: Set Environment.TLS to any function that returns the current configurations.
type Certificates struct {
	reloader *tlsconfig.Reloader
}

// LoadCertificates reads the certificate, its key and the CA from PEM files.
//
// Deprecated: See Certificates.
func LoadCertificates(cert, key, ca string) (*Certificates, error) {
	reloader, err := tlsconfig.NewReloader(tlsconfig.RaftOptions(cert, key, ca))
	return &Certificates{reloader}, err
}

// Configs returns the configurations for accepting and for dialling.
func (c *Certificates) Configs() (server, client *tls.Config) {
	configs := c.reloader.Current()
	return configs.Server, configs.Client
}

// Reload reads the files again. After an error, the previous certificates remain in use.
func (c *Certificates) Reload() error { return c.reloader.Reload() }
