package nsqdtest

import (
	"testing"

	"github.com/nsqio/go-nsq"
)

// PublishAs publishes one message over a TCP connection with the given client ID. The connection stays open
// until the test ends.
func (n *NSQD) PublishAs(t testing.TB, clientID, topic string) {
	t.Helper()
	config := nsq.NewConfig()
	config.ClientID = clientID
	producer, err := nsq.NewProducer(n.TCP, config)
	if err != nil {
		t.Fatal(err)
	}
	producer.SetLogger(nil, nsq.LogLevelError)
	t.Cleanup(producer.Stop)
	if err := producer.Publish(topic, []byte("message")); err != nil {
		t.Fatal(err)
	}
}
