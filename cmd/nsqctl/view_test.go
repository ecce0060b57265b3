package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// A missing nsqlookupd is a fault unless neither the user nor an nsqd expects one.
func TestHealthWithoutLookupd(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		stopped := lookupdtest.Start(t)
		alone := nsqdtest.StartWith(t, func(*nsqd.Options) {})
		orphan := nsqdtest.StartWith(t, func(o *nsqd.Options) { o.LookupdTCPAddresses = []string{stopped.TCP} })
		alone.Publish("orders", "one")
		stopped.Close()
		for _, tt := range []struct {
			name    string
			assumed bool
			nsqds   []string
			want    error
		}{
			{"standalone nsqd", true, []string{alone.HTTP}, nil},
			{"the user named an nsqlookupd", false, []string{alone.HTTP}, errNoLookupd},
			{"an nsqd has one", true, []string{alone.HTTP, orphan.HTTP}, errNoLookupd},
			{"no nsqd", true, nil, errNoLookupd},
		} {
			p := newProgram(new(console))
			*p.daemons = daemonClient{lookupds: []string{stopped.HTTP}, assumed: tt.assumed, timeout: nsqtest.Timeout, dialTCP: nsqtest.Dial(t)}
			p.daemons.client = p.daemons.newClient()
			v, err := p.healthView(t.Context(), tt.nsqds)
			if !errors.Is(err, tt.want) {
				t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
			}
			if err != nil {
				continue
			}
			var out bytes.Buffer
			if err := p.health.statusPage(v).Write(&out, "table", false); err != nil {
				t.Fatal(err)
			}
			t.Log(out.String())
			if text := out.String(); !strings.Contains(text, "1 topic, 0 channels, depth 1") || strings.Contains(text, "NSQLOOKUPD") {
				t.Errorf("%s: want one topic and no nsqlookupd table in:\n%s", tt.name, text)
			}
		}
	})
}
