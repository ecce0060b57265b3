package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/access"
)

// A daemonPorts is one daemon's response to the access check.
type daemonPorts struct {
	program, address string
	cluster          *clusterinfo.Cluster // of an nsqlookupd; may be nil
	ports            []access.Port
	trust            *cluster.ClientTrust // nil if the daemon does not report it
	err              error
}

// checkAccess reports the ports that do not authenticate their clients, the nsqds that distrust the
// registry because of such a port, and the daemons that have missed a revocation.
func (d *doctor) checkAccess(ctx context.Context, v *clusterinfo.View, nsqadmins []string) {
	var daemons []*daemonPorts
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			daemons = append(daemons, &daemonPorts{program: "nsqlookupd", address: l.Address, cluster: l.Cluster})
		}
	}
	for _, n := range v.Nodes {
		if !n.Stale() {
			daemons = append(daemons, &daemonPorts{program: "nsqd", address: n.Address})
		}
	}
	for _, address := range nsqadmins {
		daemons = append(daemons, &daemonPorts{program: "nsqadmin", address: address})
	}

	forEachConcurrently(len(daemons), func(i int) { daemons[i].fetch(ctx, d.daemons.client) })
	for _, daemon := range daemons {
		d.addAccess(daemon)
	}

	d.addTopicPermissions(daemons)
	d.addRevocations(daemons)
	if distrust := v.Distrust(v.Nodes); len(distrust.NSQDs) > 0 {
		d.warn("access", "nsqds", "to use policies, pauses in the registry or message replication, "+cluster.TrustAdvice,
			"%s", distrust.Ignores("the registry's policies and pauses"))
	}
}

func (p *daemonPorts) fetch(ctx context.Context, client *clusterinfo.Client) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	var report access.Report
	switch p.program {
	case "nsqd":
		report, p.err = client.NSQDAccessReport(ctx, p.address)
	case "nsqadmin":
		// A client without credentials, so that no token is sent to nsqadmin.
		report, p.err = client.WithoutTokens().AccessReport(ctx, p.address, "/api/access")
		if clusterinfo.DeniedRole(p.err) {
			report.Ports = []access.Port{{Name: "http", Address: p.address, Authentication: access.ByRole}}
			p.err = nil
		}
	default:
		report, p.err = client.AccessReport(ctx, p.address, "/access")
	}

	p.ports, p.trust = report.Ports, report.ClientTrust
	if p.program == "nsqlookupd" && p.cluster == nil && errors.Is(p.err, clusterinfo.ErrNoAccessReport) {
		p.err = nil // upstream nsqlookupd has neither TLS nor authentication
		for _, name := range []string{"tcp", "http"} {
			p.ports = append(p.ports, access.Port{Name: name, Address: hostOf(p.address), TLS: access.TLSOff, Authentication: access.Unauthenticated})
		}
	}
}

// addAccess adds one finding for each gap in the daemon's access control, or an ok finding.
func (d *doctor) addAccess(p *daemonPorts) {
	subject := p.program + " " + p.address
	if p.err != nil {
		d.warn("access", subject, "check its flags against docs/operations/tls-and-access-control.md",
			"cannot tell which ports are unauthenticated: %v", p.err)
		return
	}

	var gaps []accessGap
	var local []string
	affected := make(map[accessGap][]string)
	for _, port := range p.ports {
		switch gap := gapOf(p.program, port); {
		case gap == accessGap{}:
		case clusterinfo.Loopback(hostOf(port.Address)) || strings.Contains(port.Address, "/"): // or a Unix socket
			local = append(local, portName(port))
		default:
			if !slices.Contains(gaps, gap) {
				gaps = append(gaps, gap)
			}
			affected[gap] = append(affected[gap], portName(port))
		}
	}

	for _, gap := range gaps {
		d.warn("access", subject, gap.fix, "%s: %s", strings.Join(affected[gap], ", "), gap.problem)
	}
	switch {
	case len(local) > 0:
		d.ok("access", subject, "%s: not secured, but on a loopback address", strings.Join(local, ", "))
	case len(gaps) == 0:
		d.ok("access", subject, "all ports authenticate their clients")
	}
}

// portName returns a label such as "http port 4151".
func portName(p access.Port) string {
	_, number, _ := net.SplitHostPort(p.Address)
	return strings.TrimSpace(p.Name + " port " + number)
}

// An accessGap is a way to use a port without the intended role, and the step that closes it.
type accessGap struct{ problem, fix string }

// gapOf returns the gap in the protection of a port of program, or the zero value.
func gapOf(program string, p access.Port) accessGap {
	const manual = " (see docs/operations/tls-and-access-control.md)"
	const openRaft = "unauthenticated; every user of a trusted host, and anyone on the network path, can control the cluster"
	open := p.Authentication == access.Unauthenticated

	switch {
	case p.Name == "raft" && open && p.TLS == access.TLSOptional:
		return accessGap{openRaft,
			"remove --raft-allow-plaintext when all members have --raft-tls-cert" + manual}
	case p.Name == "raft" && open:
		return accessGap{openRaft,
			"set --raft-tls-cert, --raft-tls-key and --raft-tls-ca on all members" + manual}
	case p.Name == "raft" && p.Authentication == access.ByCA:
		return accessGap{"any client certificate can join the cluster and bypass its role",
			`give every member's certificate role = "member" in --auth-file, on all members` + manual}
	case program == "nsqd" && p.Name == "tcp" && open:
		return accessGap{"unauthenticated; anyone can publish and consume",
			"set --tls-client-auth-policy=require-verify or --auth-http-address on the nsqds" + manual}
	case program == "nsqd" && p.Name != "tcp" && p.Authentication == access.ByCA:
		return accessGap{"any client certificate can empty and delete topics", "set --auth-file on the nsqds" + manual}
	case open:
		harm := map[string]string{
			"nsqlookupd": "register nsqds and delete topics",
			"nsqd":       "publish, and empty and delete topics",
			"nsqadmin":   "empty and delete topics",
		}
		return accessGap{"unauthenticated; anyone can " + harm[program], fmt.Sprintf("set --auth-file on the %ss%s", program, manual)}
	case p.Anonymous != "" && p.Anonymous != access.Viewer.String():
		return accessGap{"unauthenticated clients have role " + p.Anonymous,
			fmt.Sprintf(`remove anonymous from the %s's --auth-file, or set it to "viewer"`, program)}
	}
	return accessGap{}
}
