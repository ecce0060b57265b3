package internal_test

import (
	"os"
	"regexp"
	"testing"
)

func TestManualsConsumersNeverDiscardAMessage(t *testing.T) {
	page, err := os.ReadFile("../docs/getting-started/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	consumer := regexp.MustCompile(`NewConsumer\(|config\.MaxInFlight|nsq\.Reader\(`)
	unlimited := regexp.MustCompile(`config\.MaxAttempts = 0|max_tries=0`)
	consumers := 0
	for _, block := range regexp.MustCompile("(?s)```.*?```").FindAll(page, -1) {
		if !consumer.Match(block) {
			continue
		}
		consumers++
		if !unlimited.Match(block) {
			t.Errorf("this consumer keeps its library's attempt limit:\n%s", block)
		}
	}
	if consumers == 0 {
		t.Error("the page has no consumer")
	}
}
