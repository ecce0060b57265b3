package main

import (
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func TestPolicySetNamesEachLostSetting(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		for _, existing := range []string{
			"* --max-depth=10 --delay-limit=1h", "logs.* --max-age=1h", "logs.* --channel=audit --max-bytes=1MiB",
			"jobs --max-depth=1 --max-bytes=1MiB --max-age=1h --max-idle=7d",
		} {
			outputOf(t, l.HTTP, "policy set --yes "+existing)
		}
		for change, want := range map[string][]string{
			"orders/billing --max-attempts=3 --dead-letter-topic=dead": {"orders/billing loses --max-depth=10 --overflow=reject,"},
			"logs.web --max-depth=5":                                   {"logs.web loses --max-age=1h,", "logs.web/audit loses --max-bytes=1MiB,"},
			"logs.a* --max-bytes=2MiB":                                 {"logs.a* loses --max-age=1h,"},
			"orders --exempt":                                          {"orders loses --max-depth=10 --overflow=reject --delay-limit=1h,"},
			"jobs --max-attempts=3 --dead-letter-topic=dead":           {"removes --max-depth=1, --max-bytes=1MiB, --max-age=1h and --max-idle="},
			"orders --max-depth=99":                                    nil,
			"orders --delay-limit=2h":                                  nil,
		} {
			out := outputOf(t, l.HTTP, "policy set --dry-run "+change)
			ok := strings.Count(out, " loses ")+strings.Count(out, " removes ") == len(want)
			for _, text := range want {
				ok = ok && strings.Contains(out, text)
			}
			if !ok {
				t.Errorf("%s: want exactly %q in\n%s", change, want, out)
			}
		}
		if out := outputOf(t, l.HTTP, "policy set --dry-run t --max-attempts=10 --dead-letter-topic=dead"); !strings.Contains(out, "max_tries in pynsq") {
			t.Errorf("want a warning about pynsq's attempt limit in\n%s", out)
		}
	})
}
