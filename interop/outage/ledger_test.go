package outage

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLedgerFindsLossesAndMeasuresFromTheFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l ledger
		queued := l.begin(0)
		time.Sleep(time.Minute)
		l.acknowledge(queued)
		fault := time.Now()
		retried := l.begin(1)
		l.begin(2) // never acknowledged, so it may be lost
		time.Sleep(3 * time.Second)
		l.acknowledge(retried)
		l.deliver(1, retried)
		if l.checkDelivered(time.Now()) == nil {
			t.Error("a missing message was not reported")
		}

		time.Sleep(4 * time.Second)
		l.deliver(0, queued)
		time.Sleep(time.Minute)
		l.deliver(1, retried)
		if err := l.checkDelivered(time.Now()); err != nil {
			t.Error(err)
		}
		want := Result{PublishPause: 3 * time.Second, DeliveryDelay: 7 * time.Second, Acknowledged: 2, Duplicates: 1}
		if got := l.result(fault); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}

		l.deliver(1, queued)
		if l.checkDelivered(time.Now()) == nil {
			t.Error("a delivery on another topic was not reported")
		}
	})
}
