package outage

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

func TestManualRecommendsTheTestedSettings(t *testing.T) {
	setting := regexp.MustCompile("`(\\w+)=(\\w+)`")
	documented := make(map[string]string)
	for line := range strings.Lines(read(t, "../docs/operations/client-failover.md")) {
		cells := strings.Split(line, " | ")
		if len(cells) < 2 {
			continue
		}
		for _, match := range setting.FindAllStringSubmatch(cells[1], -1) {
			documented[match[1]] = match[2]
		}
	}
	if !maps.Equal(documented, recommended) {
		t.Errorf("the manual recommends %v for go-nsq, but the tests use %v", documented, recommended)
	}
}
