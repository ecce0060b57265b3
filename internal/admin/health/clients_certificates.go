package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
)

// clientCertificates reports the client certificates that expire soon. It evaluates each group of daemons
// separately, as the alerts do with their jobs.
func (e *evaluation) clientCertificates(groups ...[]clientReport) {
	earliest := make(map[string]cluster.ClientCertificate)
	for _, reports := range groups {
		for name, c := range currentCertificates(reports) {
			if other, ok := earliest[name]; !ok || expiryOf(c).Before(expiryOf(other)) {
				earliest[name] = c
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(earliest)) {
		c := earliest[name]
		left := expiryOf(c).Sub(e.view.At)
		if left >= certificateSoon {
			continue
		}

		p := Problem{Kind: KindClientCertificate, Severity: Note, Client: name,
			What: fmt.Sprintf("The certificate of client %s needs renewal.", name), Do: renewClient}
		if left < certificateLate {
			p.Severity = Degraded
		}
		date := expiryOf(c).UTC().Format("2006-01-02 15:04 MST")
		p.Why = "It expires on " + date + ". After that, the client cannot connect."
		if left <= 0 {
			p.Why = "It expired on " + date + ". The client is still connected, but cannot reconnect with it."
		}
		p.Why += " It was presented from " + c.Address + "."
		e.add(p)
	}
}

// currentCertificates returns the record that determines each client's expiry; see cluster.ClientCertificate.
// It omits the clients that are already being refused for their expiry.
func currentCertificates(reports []clientReport) map[string]cluster.ClientCertificate {
	current := make(map[string]cluster.ClientCertificate)
	for _, report := range reports {
		for _, c := range report.Certificates {
			other := current[c.Name]
			replaces := c.InUse != 0 || c.Newest > other.Newest
			if other.InUse != 0 {
				replaces = c.InUse != 0 && c.InUse < other.InUse
			}
			if replaces {
				current[c.Name] = c
			}
		}
	}

	for _, report := range reports {
		for _, r := range report.Refused {
			if r.Ongoing && r.Reason == cluster.CertificateExpired {
				delete(current, r.Name)
			}
		}
	}
	return current
}

func expiryOf(c cluster.ClientCertificate) time.Time { return time.Unix(cmp.Or(c.InUse, c.Newest), 0) }
