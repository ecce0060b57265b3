package production

import (
	"fmt"
	"strings"
	"testing"
)

var memberHosts = []string{"nsq1", "nsq2", "nsq3"}

// startMembersBehindNAT starts the members with the packaged settings. As behind NAT, their connections come from other
// addresses than their names have.
func (s *site) startMembersBehindNAT() {
	for i, name := range memberHosts {
		m := s.machines[name]
		m.run(fmt.Sprintf("ip addr add 10.0.0.10%d/24 dev eth0 && ip route replace 10.0.0.0/24 dev eth0 src 10.0.0.10%[1]d", i+1))
		m.appendTo("/etc/default/nsqlookupd", fmt.Sprintf("NSQLOOKUPD_NODE_ID=n%d\nNSQLOOKUPD_BROADCAST_ADDRESS=%s.example.com\n"+
			"NSQLOOKUPD_INITIAL_CLUSTER=n1=nsq1.example.com:4162,n2=nsq2.example.com:4162,n3=nsq3.example.com:4162\n", i+1, name))
		m.run("systemctl start nsqlookupd")
	}
	s.machines["nsq1"].run("nsqctl cluster wait --members=3")
}

func TestNSQLookupdOnAnotherHostJoinsOnlyWhenItIsAdded(t *testing.T) {
	isolated(t, func(s *site) {
		s.startMembersBehindNAT()
		first, third, stranger := s.machines["nsq1"], s.machines["nsq3"], s.machines["nsq4"]
		stranger.appendTo("/etc/default/nsqlookupd", "NSQLOOKUPD_BROADCAST_ADDRESS=nsq4.example.com\nNSQLOOKUPD_JOIN=nsq1.example.com:4162\n")
		isRefusedAs := func(id string) {
			stranger.run("systemctl stop nsqlookupd && rm -rf /var/lib/nsqlookupd/*")
			stranger.appendTo("/etc/default/nsqlookupd", "NSQLOOKUPD_NODE_ID="+id+"\n")
			stranger.run("systemctl start nsqlookupd")
			stranger.await("curl -s http://127.0.0.1:4161/cluster",
				`10\.0\.0\.4 .*--allow-config-from-cidr.*nsqctl cluster add nsq4\.example\.com:4162`)
			if members := first.run("curl -sf http://127.0.0.1:4161/cluster"); strings.Contains(members, "nsq4") {
				s.t.Fatalf("the stranger has joined as %s: %s", id, members)
			}
		}

		third.run("systemctl stop nsqlookupd && rm -rf /var/lib/nsqlookupd/*")
		isRefusedAs("n3")
		third.run("systemctl start nsqlookupd")
		first.run("nsqctl cluster wait --members=3")

		isRefusedAs("n4")
		first.run("nsqctl cluster add nsq4.example.com:4162 && nsqctl cluster wait --members=4")
	})
}

// No flag names the hosts of the nsqds, and no source address identifies a member.
func TestUnauthenticatedClusterKeepsItsQuorumAndFailoverThroughAnUpgrade(t *testing.T) {
	previous := previousRelease(t)
	isolated(t, func(s *site) {
		s.install(previous)
		s.startMembersBehindNAT()
		first, primary, replica := s.machines["nsq1"], s.machines["nsq4"], s.machines["admin"]
		for _, m := range []*machine{primary, replica} {
			m.appendTo("/etc/default/nsqd", fmt.Sprintf("NSQD_BROADCAST_ADDRESS=%s.example.com\nNSQD_FAILURE_DOMAIN=%[1]s\n"+
				"NSQD_LOOKUPD_TCP_ADDRESS=nsq1.example.com:4160,nsq2.example.com:4160,nsq3.example.com:4160\n"+
				"NSQD_COPIES=2\nNSQD_TAKEOVER_AFTER=4s\n", m.holder.Name))
			m.run("systemctl start nsqd")
		}
		awaitReplicas := func() { first.await("nsqctl nsqd replication", `(?s)(in sync.*){2}`) }
		publish := func(from, to int) {
			primary.run(fmt.Sprintf("seq %d %d | curl -sf --data-binary @- http://127.0.0.1:4151/mpub?topic=orders", from, to))
		}
		awaitReplicas()
		primary.run("curl -sfX POST 'http://127.0.0.1:4151/'{topic/create?topic=orders,'channel/create?topic=orders&channel=billing'}")
		publish(1, 50)

		// While a member is stopped, a write needs both others, whichever releases they run.
		replaceMembers := func(r release) {
			s.install(r)
			for i, name := range memberHosts {
				m, next := s.machines[name], s.machines[memberHosts[(i+1)%len(memberHosts)]]
				m.run("systemctl stop nsqlookupd")
				next.await("curl -sw '%{http_code}' -X POST http://127.0.0.1:4161/topic/create?topic=without-"+name, "200$")
				m.run("systemctl start nsqlookupd && nsqctl cluster wait --members=3")
				if info := m.run("curl -sf http://127.0.0.1:4161/info"); !strings.Contains(info, r.version) {
					s.t.Fatalf("%s reports %s, want version %s", name, info, r.version)
				}
			}
		}
		replaceMembers(currentRelease())
		for _, m := range []*machine{replica, primary} {
			m.run("systemctl restart nsqd")
			m.await("curl -s http://127.0.0.1:4151/info", strings.ReplaceAll(currentRelease().version, "+", `\+`))
			awaitReplicas()
		}
		publish(51, 100)

		primary.run("systemctl kill --signal=KILL nsqd && rm -r /var/lib/nsqd")
		replica.await("curl -s 'http://127.0.0.1:4151/stats?format=json&topic=orders'", `"channel_name":"billing","depth":100,`)

		replaceMembers(previous)
	})
}
