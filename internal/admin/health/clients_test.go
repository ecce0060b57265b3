package health

import (
	"testing"
	"time"
)

func TestSilenceOfAClientCoversNoOtherSubject(t *testing.T) {
	silenced := Problem{Kind: KindClientRevoked, Severity: Degraded, Client: "shop|eu"}
	other := Problem{Kind: KindClientRevoked, Severity: Degraded, Client: "shop"}
	wholeCluster := Problem{Kind: plannedKind}
	silences := map[string]Silence{silenced.ID(): {Severity: Down}, wholeCluster.ID(): {Severity: Down}}

	v := Verdict{Problems: []Problem{silenced, other}}
	if open, _ := v.Aside(silences); len(open) != 1 || open[0].Client != "shop" {
		t.Errorf("the open problems are %+v, want that of shop", open)
	}
	if got := Dormant(silences, nil, time.Now())[0].Subject(); got != "client shop|eu" {
		t.Errorf("the stored silence has the subject %q", got)
	}
}
