package lookup

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

func TestLinkPingsFrequentlyOnConnectionsThatAcceptIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		client, _ := newTestLinks(t, network, new(fakeNSQD), "lookupd:4160")
		client.Open()
		for _, tt := range []struct {
			response string
			want     time.Duration
		}{
			{strings.Replace(welcome, "}", `,"frequent_pings":true}`, 1), 3 * time.Second},
			{welcome, 15 * time.Second},
		} {
			c := lookupd.accept()
			c.hello()
			c.answer(tt.response)
			c.acknowledge("PING") // the end of the replay
			begun := time.Now()
			c.acknowledge("PING", "PING")
			if got := time.Since(begun) / 2; got != tt.want {
				t.Errorf("after %s, the PING interval is %v, want %v", tt.response, got, tt.want)
			}
			c.conn.Close()
		}
	})
}

func TestLinkSendsTheMessageCountOnlyToNsqraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		client, _ := newTestLinks(t, network, new(fakeNSQD), "lookupd:4160")
		client.config.Unfinished = func() int { return 42 }
		client.Open()
		for response, want := range map[string]string{strings.Replace(welcome, "}", `,"frequent_pings":true}`, 1): "PING  42", welcome: "PING"} {
			c := lookupd.accept()
			c.hello()
			c.answer(response)
			c.acknowledge("PING", want)
			c.conn.Close()
		}
	})
}
