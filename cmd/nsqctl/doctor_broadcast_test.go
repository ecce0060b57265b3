package main

import (
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

func TestDoctorDoesNotBlameTheAddressOfAnUnregisteredNSQD(t *testing.T) {
	unregistered := &clusterinfo.Node{Address: "127.0.0.1:4151", Producer: clusterinfo.Producer{BroadcastAddress: "127.0.0.1"}}
	d := doctor{daemons: &daemonClient{client: clusterinfo.NewClient(clusterinfo.Options{})}}
	d.checkBroadcast(t.Context(), &clusterinfo.View{Nodes: []*clusterinfo.Node{unregistered}})
	if len(d.findings) > 0 {
		t.Errorf("findings %v, want none", d.findings)
	}
}
