package nsqd_test

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nsqio/go-nsq"

	"nsqraft/nsqd"
)

// This example embeds an nsqd, publishes a message in process and consumes it over TCP.
func Example() {
	dir, err := os.MkdirTemp("", "nsqd")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	opts := nsqd.DefaultOptions()
	opts.DataPath = dir
	opts.TCPAddress = "127.0.0.1:0"
	opts.HTTPAddress = "127.0.0.1:0"
	if err := opts.Validate(); err != nil {
		log.Fatal(err)
	}
	server := nsqd.New(opts, hclog.NewNullLogger())
	if err := server.Open(); err != nil {
		log.Fatal(err)
	}
	defer server.Close()

	topic, err := server.Topic("greetings")
	if err != nil {
		log.Fatal(err)
	}
	if err := topic.Publish([][]byte{[]byte("hello")}, 0); err != nil {
		log.Fatal(err)
	}

	config := nsq.NewConfig()
	config.DialTimeout, config.WriteTimeout = time.Minute, time.Minute // the defaults are 1 s
	config.Logger = nil
	consumer, err := nsq.NewConsumer("greetings", "printer", config)
	if err != nil {
		log.Fatal(err)
	}
	received := make(chan string, 1)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		received <- string(m.Body)
		return nil
	}))
	if err := consumer.ConnectToNSQD(server.TCPAddr().String()); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-received)
	consumer.Stop()
	<-consumer.StopChan
	// Output: hello
}
