package main

import (
	"strings"
	"testing"

	"nsqraft/internal/server/access"
)

func TestDoctorReportsUnauthenticatedPorts(t *testing.T) {
	nsqd := func(change func(*access.NSQDListeners)) []access.Port {
		l := access.NSQDListeners{TCP: "[::]:4150", HTTP: "[::]:4151", HTTPS: "[::]:4152"}
		change(&l)
		return l.Ports(nil)
	}
	for _, tt := range []struct {
		program string
		ports   []access.Port
		want    []string // the beginning of each finding
	}{
		{"nsqd", nsqd(func(*access.NSQDListeners) {}), []string{"warn tcp port 4150: unauthenticated", "warn http port 4151: unauthenticated"}},
		{"nsqd", nsqd(func(l *access.NSQDListeners) { l.HasAuthServer, l.HasCertificate = true, true }), []string{"warn http port 4151, https port 4152: unauthenticated"}},
		{"nsqd", nsqd(func(l *access.NSQDListeners) {
			l.HasCertificate, l.VerifiesClients, l.TCPRequiresTLS, l.HTTPRequiresTLS = true, true, true, true
		}), []string{"warn https port 4152: any client certificate can empty"}},
		{"nsqd", nsqd(func(l *access.NSQDListeners) { l.TCP, l.HTTP = "127.0.0.1:4150", "/run/nsqd.sock" }), []string{"ok tcp port 4150, http port: not secured"}},
		{"nsqlookupd", []access.Port{{Name: "raft", Address: ":4162", Authentication: access.ByCA}}, []string{"warn raft port 4162: any client certificate can join"}},
		{"nsqlookupd", []access.Port{{Name: "raft", Address: ":4162", Authentication: access.BySeparateCA}}, []string{"ok all ports"}},
		{"nsqlookupd", []access.Port{{Name: "http", Address: ":4161", Authentication: access.ByRole, Anonymous: "viewer"}}, []string{"ok all ports"}},
		{"nsqlookupd", []access.Port{{Name: "raft", Address: ":4162", Authentication: access.Unauthenticated}}, []string{"warn raft port 4162: unauthenticated; every user of a trusted host"}},
		{"nsqlookupd", []access.Port{{Name: "http", Address: ":4161", Authentication: access.Unauthenticated}}, []string{"warn http port 4161: unauthenticated; anyone can register nsqds and delete topics"}},
		{"nsqadmin", []access.Port{{Name: "http", Address: ":4171", Authentication: access.ByRole, Anonymous: "admin"}}, []string{"warn http port 4171: unauthenticated clients have role admin"}},
	} {
		var d doctor
		d.addAccess(&daemonPorts{program: tt.program, ports: tt.ports})
		if len(d.findings) != len(tt.want) {
			t.Errorf("%+v: findings %v, want %q", tt.ports, d.findings, tt.want)
			continue
		}
		for i, f := range d.findings {
			if !strings.HasPrefix(f.Result+" "+f.Text, tt.want[i]) || (f.Hint == "") != (f.Result == "ok") {
				t.Errorf("%+v: finding %v, want %q", tt.ports, f, tt.want[i])
			}
		}
	}
}
