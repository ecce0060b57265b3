package api

import (
	"strings"
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

func TestSimulatedNSQDsAreListedOnlyForTheirOwnTopics(t *testing.T) {
	reg := testkit.NewRegistry()
	for _, m := range []*fsmpb.Mutation{
		fsm.OpenSession(1, &fsmpb.Producer{BroadcastAddress: "drill-real", TcpPort: 4150, HttpPort: 4151, Version: "1.3.0"}),
		fsm.OpenSession(2, &fsmpb.Producer{BroadcastAddress: "unreal", TcpPort: 4150, HttpPort: 4151, Version: wire.SimulatedVersion}),
		fsm.Register(1, "orders", ""), fsm.Register(2, "test", ""),
	} {
		reg.Apply(t, m)
	}
	_, h := newTestAPI(reg)
	for target, want := range map[string]struct{ real, simulated bool }{
		"/lookup?topic=orders&access=w": {real: true},
		"/lookup?topic=new&access=w":    {real: true},
		"/lookup?topic=test&access=w":   {real: true},
		"/lookup?topic=*":               {real: true},
		"/nodes":                        {real: true},
		"/lookup?topic=test":            {simulated: true},
	} {
		body := testkit.Request(h, "GET "+target).Body.String()
		if strings.Contains(body, `"drill-real"`) != want.real || strings.Contains(body, `"unreal"`) != want.simulated {
			t.Errorf("%s returned %s, want %+v", target, body, want)
		}
	}
}
