// Command load is the application of the playbook's tests. It publishes numbered messages through the
// local HAProxy, and consumes them from the channel billing. The channel archive keeps a backlog.
//
// Usage:
//
//	load PUBLISHER CONSUMER
//
// The arguments name certificates in /etc/nsq. It answers these requests on 127.0.0.1:8000:
//
//	/pause   the longest time without an acknowledged publish since the last request, in milliseconds
//	/finish  stops publishing, consumes both channels, and counts the messages that they have not delivered
package main

import (
	"crypto/tls"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	publishInterval = 25 * time.Millisecond
	// maxMessages ends an application that its test has abandoned.
	maxMessages = 1_000_000
	// stallTimeout is how long /finish waits for the next missing message.
	stallTimeout = time.Minute
)

type ledger struct {
	mu           sync.Mutex
	acknowledged int // the messages below this number
	last         time.Time
	pause        time.Duration
	finishing    bool
	received     map[string]map[int]int // deliveries by channel and message
}

func main() {
	l := &ledger{last: time.Now(), received: map[string]map[int]int{"billing": {}, "archive": {}}}
	l.consume("billing", os.Args[2])

	http.HandleFunc("/pause", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, l.takePause().Milliseconds()) })
	http.HandleFunc("/finish", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, l.finish(os.Args[2])) })
	go l.publish(os.Args[1]) // ends with the process
	log.Fatal((&http.Server{Addr: "127.0.0.1:8000", ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

// configure returns the manual's recommended settings. SSL_CERT_FILE supplies the CA.
func configure(name string) *nsq.Config {
	config := nsq.NewConfig()
	config.TlsV1 = true
	config.TlsConfig = &tls.Config{GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair("/etc/nsq/"+name+".pem", "/etc/nsq/"+name+".key")
		return &pair, err
	}}
	config.LookupdPollInterval, config.LookupdPollTimeout = 2*time.Second, time.Second
	config.HeartbeatInterval, config.ReadTimeout = 2*time.Second, 5*time.Second
	config.MaxInFlight = 200
	return config
}

func (l *ledger) publish(certificate string) {
	producer, err := nsq.NewProducer("127.0.0.1:4140", configure(certificate))
	if err != nil {
		log.Fatal(err)
	}
	producer.SetLoggerLevel(nsq.LogLevelWarning)

	for n := 0; n < maxMessages; time.Sleep(publishInterval) {
		if err := producer.Publish("orders", []byte(strconv.Itoa(n))); err != nil {
			log.Print(err)
			continue
		}
		n++
		if !l.acknowledge(n) {
			return
		}
	}
}

// acknowledge records that n messages are acknowledged, and reports whether to publish more.
func (l *ledger) acknowledge(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged, l.pause, l.last = n, max(l.pause, time.Since(l.last)), time.Now()
	return !l.finishing
}

func (l *ledger) takePause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := max(l.pause, time.Since(l.last))
	l.pause = 0
	return pause
}

func (l *ledger) consume(channel, certificate string) {
	consumer, err := nsq.NewConsumer("orders", channel, configure(certificate))
	if err != nil {
		log.Fatal(err)
	}
	consumer.SetLoggerLevel(nsq.LogLevelWarning)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		n, err := strconv.Atoi(string(m.Body))
		if err != nil {
			log.Fatal(err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.received[channel][n]++
		return nil
	}))

	members := []string{"https://nsq1.example.com:4161", "https://nsq2.example.com:4161", "https://nsq3.example.com:4161"}
	if err := consumer.ConnectToNSQLookupds(members); err != nil {
		log.Fatal(err)
	}
}

func (l *ledger) finish(certificate string) string {
	l.mu.Lock()
	l.finishing = true
	l.mu.Unlock()
	l.consume("archive", certificate)

	for before, progress := -1, time.Now(); ; time.Sleep(200 * time.Millisecond) {
		acknowledged, missing, duplicates := l.count()
		if missing != before {
			before, progress = missing, time.Now()
		}
		if missing == 0 || time.Since(progress) > stallTimeout {
			return fmt.Sprintf("acknowledged %d missing %d duplicates %d", acknowledged, missing, duplicates)
		}
	}
}

func (l *ledger) count() (acknowledged, missing, duplicates int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, deliveries := range l.received {
		for n := range l.acknowledged {
			missing += max(1-deliveries[n], 0)
			duplicates += max(deliveries[n]-1, 0)
		}
	}
	return l.acknowledged, missing, duplicates
}
