package main

import "nsqraft/internal/admin/format"

// addRevocations reports the daemons that accept a certificate that nsqctl's own CA file revokes.
func (d *doctor) addRevocations(daemons []*daemonPorts) {
	const hint = "install this host's CA file on the daemon's host, for example by running the playbook without --limit; " +
		"the daemon reloads it"
	for _, p := range daemons {
		if n := len(d.daemons.credentials.Trust.AcceptedBy(p.trust)); n > 0 {
			d.fail("certificates", p.program+" "+p.address, hint,
				"it still accepts %s that this host's CA file revokes", format.Count(n, "certificate"))
		}
	}
}
