package browser

import (
	"fmt"
	"testing"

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
