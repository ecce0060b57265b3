package main

import (
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/server/access"
)

func TestDoctorReportsWhetherTopicPermissionsAreEnforced(t *testing.T) {
	nsqd := func(tcp, http access.Authentication, mode access.TLSMode) *daemonPorts {
		return &daemonPorts{program: "nsqd", ports: []access.Port{
			{Name: "tcp", TLS: mode, Authentication: tcp, TopicPermissions: tcp == access.ByRole},
			{Name: "http", Authentication: http},
		}}
	}
	open := nsqd(access.Unauthenticated, access.Unauthenticated, access.TLSOff)
	enforcing := nsqd(access.ByRole, access.ByRole, access.TLSRequired)
	lookupd := &daemonPorts{program: "nsqlookupd", ports: []access.Port{{Name: "tcp", Authentication: access.ByRole}}}
	for name, tt := range map[string]struct {
		daemons []*daemonPorts
		want    []string // the beginning of each finding
	}{
		"unauthenticated": {[]*daemonPorts{open}, nil},
		"enforced":        {[]*daemonPorts{enforcing, lookupd, {program: "nsqd"}}, []string{"ok topic permissions are enforced"}},
		"mixed":           {[]*daemonPorts{enforcing, open}, []string{"ok", "warn topic permissions are not enforced, although"}},
		"certificates":    {[]*daemonPorts{nsqd(access.ByCA, access.ByRole, access.TLSRequired)}, []string{"warn topic permissions are not enforced: any certificate"}},
		"only roles":      {[]*daemonPorts{nsqd(access.Unauthenticated, access.ByRole, access.TLSOff)}, []string{"warn topic permissions are not enforced: any TCP client"}},
		"auth server":     {[]*daemonPorts{nsqd(access.ByAuthServer, access.ByRole, access.TLSOff)}, []string{"ok the auth server"}},
		"no TLS":          {[]*daemonPorts{nsqd(access.ByRole, access.ByRole, access.TLSOff)}, []string{"warn --auth-file refuses all TCP clients"}},
	} {
		var d doctor
		d.addTopicPermissions(tt.daemons)
		if !slices.EqualFunc(d.findings, tt.want, func(f finding, want string) bool { return strings.HasPrefix(f.Result+" "+f.Text, want) }) {
			t.Errorf("%s: findings %v, want %q", name, d.findings, tt.want)
		}
	}
}
