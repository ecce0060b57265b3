// This program uses the manual's function secured to consume one message.
package main

import (
	"fmt"
	"log"

	"github.com/nsqio/go-nsq"
)

func main() {
	consumer, err := nsq.NewConsumer("orders", "billing", secured("billing"))
	if err != nil {
		log.Fatal(err)
	}
	received := make(chan struct{})
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error {
		received <- struct{}{}
		return nil
	}))

	members := []string{"https://nsq1.example.com:4161", "https://nsq2.example.com:4161", "https://nsq3.example.com:4161"}
	if err := consumer.ConnectToNSQLookupds(members); err != nil {
		log.Fatal(err)
	}
	<-received
	fmt.Println("received a message")
}
