package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

func TestListingFailsIfEveryNSQDDeniesIt(t *testing.T) {
	t.Parallel()
	lookupd := lookupdtest.Start(t)
	start := func(networks string) {
		nsqdtest.StartWith(t, func(o *nsqd.Options) {
			o.AllowConfigFromCIDR, o.LookupdTCPAddresses = networks, []string{lookupd.TCP}
		}).Publish("orders", "hello")
	}
	await := func(want int) { // until the nsqds have registered
		nsqtest.Poll{Timeout: waitTimeout, Interval: 10 * time.Millisecond}.NoError(t, func() error {
			var out, stderr bytes.Buffer
			code := run(t.Context(), []string{"message", "ls", "orders", "--lookupd-http-address=" + lookupd.HTTP}, strings.NewReader(""), &out, &stderr, noEnvironment)
			if code != want || strings.Count(stderr.String(), "--allow-config-from-cidr") < 2 || strings.Contains(stderr.String(), `\n`) {
				return fmt.Errorf("code %d, want %d; stderr %q", code, want, &stderr)
			}
			return nil
		})
	}
	start("")
	start("")
	await(exitFailed)
	start("127.0.0.0/8")
	await(exitPartial)
}
