// This program uses the manual's function secured to publish one message. It then waits until it has received that
// message, and holds messages of all three nsqds at once.
package main

import (
	"fmt"
	"log"

	"github.com/nsqio/go-nsq"
)

func main() {
	const body = "from Go"
	producer, err := nsq.NewProducer("127.0.0.1:4140", secured("shop"))
	must(err)
	must(producer.Publish("orders", []byte(body)))

	consumer, err := nsq.NewConsumer("orders", "billing", secured("billing"))
	must(err)
	held, received := make(map[string]*nsq.Message), false // one message of each nsqd
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		received = received || string(m.Body) == body
		if held[m.NSQDAddress] == nil {
			m.DisableAutoResponse()
			held[m.NSQDAddress] = m
		}

		if received && len(held) == 3 {
			fmt.Println("received", body)
			for _, m := range held {
				m.Finish()
			}
			consumer.Stop()
		}
		return nil
	}))
	must(consumer.ConnectToNSQLookupd("https://nsq1.example.com:4161"))
	<-consumer.StopChan
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
