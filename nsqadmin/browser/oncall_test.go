package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestPublishersAndOrdinaryNamesFit(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	const topic = "payment-events"
	s.channel(topic + "/fraud-detection-scoring")
	s.consume(topic, "fraud-detection-scoring", func(*nsq.Message) error { return nil })
	config := nsq.NewConfig()
	config.ClientID = "checkout-7"
	config.Logger = nil
	producer, err := nsq.NewProducer(s.NSQDs()[0].TCP, config)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Stop()
	if err := producer.Publish(topic, []byte("paid")); err != nil {
		t.Fatal(err)
	}
	s.traffic(topic, steady(20))
	newReader(t, s.base).sees("/channels", "fraud-detection-scoring")
	tb := newTab(t, s.base)
	for _, width := range []int64{phoneWidth, laptopWidth} {
		tb.width(width)
		tb.open("/topics/" + topic + "?tab=publishers")
		tb.freezeWhen("both kinds of publishers are listed", "['checkout-7', 'HTTP and others'].every(name => document.body.innerText.includes(name))")
		tb.shot(fmt.Sprint("publishers-", width))
		tb.onFirstScreen(".tabs a", 5)
		tb.uncut(".queues")
		tb.audit("publishers")
	}
	for _, path := range []string{"/channels", "/topics/" + topic} {
		tb.open(path)
		tb.shot("names-" + slug(path))
		if name := tb.onFirstScreen(".queues .name a", 1)[0]; name.Bottom-name.Top > 30 {
			t.Errorf("%s: the channel's name is at %+v, want one line", path, name)
		}
	}
}

func TestChannelPageIdentifiesTheSlowConsumer(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("jobs/work")
	for _, handling := range []time.Duration{20 * time.Millisecond, 2 * time.Second} {
		s.consume("jobs", "work", func(*nsq.Message) error {
			select {
			case <-time.After(handling):
			case <-t.Context().Done():
			}
			return nil
		})
	}
	s.traffic("jobs", steady(20))
	newReader(t, s.base).sees("/topics/jobs/work", "Fin/s") // until nsqadmin has polled the channel, the page has status 503
	tb := newTab(t, s.base)
	for _, width := range []int64{phoneWidth, laptopWidth} {
		tb.width(width)
		tb.open("/topics/jobs/work?sort=-oldest")
		tb.freezeWhen("the first consumer has an old message and a low rate", `(() => {
			const table = document.querySelector('table[aria-label=Consumers]')
			const cell = title => table.rows[1].cells[[...table.rows[0].cells].findIndex(c => c.textContent.trim() === title)].textContent
			return table !== null && /^\d\d s$/.test(cell('Oldest')) && parseFloat(cell('Fin/s')) < 1
		})()`)
		tb.shot(fmt.Sprint("slow-consumer-", width))
		tb.uncut(".queues")
		tb.audit("slow consumer")
	}
}
