package browser

import (
	"flag"
	"image/png"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"
)

var pictures = flag.String("pictures", "", "directory for the README's screenshots; empty: none")

const (
	// maxPicture limits the size of a screenshot in the repository, in bytes.
	maxPicture = 200 << 10
	// warmUp is the duration of traffic before the first screenshot, so that the charts have data.
	// Leadership is transferred several times meanwhile.
	warmUp    = 4 * time.Minute
	transfers = 3
)

// TestPictures takes the README's screenshots of a cluster under traffic. "make pictures" runs it.
func TestPictures(t *testing.T) {
	if *pictures == "" {
		t.Skip("run by make pictures")
	}
	s := newStack(t)
	s.channel("orders/billing", "orders/shipping", "payments/ledger", "payments/fraud", "clicks/stats", "clicks/archive", "mail/sender", "search.updates/indexer", "audit/archive", "metrics#ephemeral/live#ephemeral")
	s.post(s.Lookupds()[0], "/policy/set", `{"topic":"orders","max_attempts":5,"dead_letter_topic":"orders.dead"}`)
	s.post(s.Lookupds()[0], "/policy/set", `{"topic":"clicks","channel":"stats","max_age":"1h"}`)
	s.publish("mail", 400) // its consumer is too slow
	quick := func(*nsq.Message) error { return nil }
	for _, c := range [][2]string{{"orders", "billing"}, {"orders", "shipping"}, {"payments", "ledger"}, {"payments", "fraud"}, {"clicks", "stats"}, {"clicks", "archive"},
		{"search.updates", "indexer"}, {"audit", "archive"}, {"metrics#ephemeral", "live#ephemeral"}} {
		s.consume(c[0], c[1], quick)
	}
	s.consume("mail", "sender", func(*nsq.Message) error { time.Sleep(30 * time.Millisecond); return nil })
	phase := 0.0
	for topic, rate := range map[string]float64{"orders": 60, "payments": 30, "clicks": 300, "mail": 20, "search.updates": 90, "audit": 10, "metrics#ephemeral": 50} {
		phase++
		s.traffic(topic, wave(rate, phase))
	}
	tb := newTab(t, s.base)
	tb.open("/")
	for range transfers {
		time.Sleep(warmUp / (transfers + 1))
		s.post(s.Lookupds()[0], "/cluster/transfer", "")
	}
	time.Sleep(warmUp / (transfers + 1))
	take := func(name, path, see string) {
		t.Helper()
		for _, scheme := range []string{"light", "dark"} {
			tb.scheme(scheme)
			tb.do(chromedp.EmulateViewport(laptopWidth, laptopHeight))
			tb.open(path)
			tb.see(see)
			tb.picture(filepath.Join(*pictures, name+"-"+scheme+".png"))
		}
	}
	take("overview", "/", "Recent events")
	take("topics", "/topics", "orders")
	take("channels", "/channels?sort=-depth", "billing")
	take("topic", "/topics/orders", "billing")
	tb.open("/cluster")
	old := tb.namesLeader(s, nil)
	if err := old.Kill(); err != nil {
		t.Fatal(err)
	}
	tb.see(old.Name + " unreachable")
	// A poll during the election also shows the member as unreachable, but no working leader yet.
	take("cluster-leader-killed", "/cluster", "The cluster is available")
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
}

// wave returns a rate that varies around mean, like real traffic.
func wave(mean, phase float64) func(time.Duration) float64 {
	return func(since time.Duration) float64 {
		return mean * (1 + 0.35*math.Sin(phase+since.Minutes()*2.1) + 0.15*math.Sin(phase*3+since.Seconds()/7))
	}
}

// picture writes a screenshot to path, and checks that it is at most maxPicture bytes.
func (tb *tab) picture(path string) {
	tb.t.Helper()
	data, err := chromedp.Run(tb.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		tb.t.Fatal(err)
	}
	if err := keep(path, data); err != nil {
		tb.t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		tb.t.Fatal(err)
	}
	defer f.Close()
	if cfg, err := png.DecodeConfig(f); err != nil || len(data) > maxPicture {
		tb.t.Errorf("%s: %d bytes, %v; want a PNG of at most %d", path, len(data), err, maxPicture)
	} else {
		tb.t.Logf("%s: %d × %d, %d KB", path, cfg.Width, cfg.Height, len(data)>>10)
	}
}
