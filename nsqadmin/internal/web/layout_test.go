package web

import (
	"strings"
	"testing"
)

// An address is read and copied as one word. A line may break only before its port.
func TestAddressesBreakBeforeTheirPort(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.1:4151": `10.0.0.1<wbr><span class="port">:4151</span>`,
		"[::1]:4151":    `[::1]<wbr><span class="port">:4151</span>`,
		"<b>":           `&lt;b&gt;<wbr><span class="port"></span>`,
	} {
		if got := string(address(text)); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	newSite(t, healthyFake(), "").get("/nodes").want(t, 200, "10.0.0.1:4151")
}

func TestSparklineHeadingsShowTheirTimeSpan(t *testing.T) {
	got := newSite(t, healthyFake(), "").get("/topics")
	got.want(t, 200, "10 min Depth", "10 min Pub/s")
	if n := strings.Count(got.body, `class="over"`); n != 2 {
		t.Errorf("%d headings have a time span, want 2", n)
	}
}
