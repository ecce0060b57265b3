package web

import (
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/nsqadmin/internal/auth"
)

func TestTilesAndChartsShowTheSameRate(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	finished := regexp.MustCompile(`Finished ([\d.,]+k?) ?/s`)
	for _, path := range []string{"/", "/topics/orders", "/topics/orders?span=24h", "/topics/orders/billing"} {
		rates := finished.FindAllStringSubmatch(s.get(path).text(), -1)
		if len(rates) != 2 || rates[0][1] != rates[1][1] {
			t.Errorf("%s shows %q, want the same rate twice", path, rates)
		}
	}
}

func TestConsumersShowAndMatchTheClientID(t *testing.T) {
	row := newClientRow(&clusterinfo.ClientStats{Hostname: "host", ClientID: "worker-7"}, "t", "c", "n:1")
	if !strings.Contains(row.Name, "worker-7") || !strings.Contains(strings.Join(row.texts(), " "), "host") {
		t.Errorf("the row has the name %q and the texts %q, want the client ID and the host", row.Name, row.texts())
	}
}

func TestRefusedRedriveNamesTheRole(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.role = auth.Operator
	s.post("/dead-letters?topic=orders", "action", "redrive-all").want(t, 403, "requires the role admin in nsqadmin")
}

// Only one nsqd reports the age and the rate.
func TestConsumersShowTheirOldestMessageAndFinishRate(t *testing.T) {
	f := healthyFake()
	slow := f.clientStats[f.v.Nodes[1].Address].Topics[0].Channels[0].Clients[0]
	slow.OldestInFlight, slow.FinishRate = new(49.2), new(0.5)
	text := newSite(t, f, "").get("/topics/orders/billing?sort=-oldest").text()
	if !regexp.MustCompile(`(?s)In flight Oldest Fin/s Finished .* 12 49 s 0\.50 401,022 .* 12 – – 401,022`).MatchString(text) {
		t.Errorf("got %s\nwant the slow consumer first, and dashes for the others", text)
	}
}
