// This program publishes and receives one message with the manual's function secured.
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
	consumer.ChangeMaxInFlight(10)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		if string(m.Body) == body {
			fmt.Println("received", body)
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
