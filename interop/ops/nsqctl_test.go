package ops

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestNSQCtlManagesUpstreamDaemons runs nsqctl against two independent upstream nsqlookupds and an
// upstream nsqd that is registered with both.
func TestNSQCtlManagesUpstreamDaemons(t *testing.T) {
	t.Parallel()
	a, b := harness.StartSubject(t, "stock"), harness.StartSubject(t, "stock")
	lookupds := []string{a.HTTP, b.HTTP}
	d := harness.StartNSQD(t, a.TCP, b.TCP)
	d.CreateTopic("orders")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(lookupds, "orders", d.HTTP))

	steps := []struct {
		args           string
		code           int
		stdout, stderr string // regular expressions
	}{
		{"status", 0, `(?s)^No problems found; not fully checked: publishing, channel progress, resources\nThe nsqlookupds are not replicated.*` + d.HTTP + ` .* up `, `^$`},
		{"channel create orders billing", 0, `done on 3 daemons`, `^$`},
		{"pub orders -m hello --count 5", 0, `^$`, `published 5 messages to orders`},
		{"topic ls -o csv", 0, `\norders,ok,0,0,0,0,0,0,0,5,25,1,5,0,1,0,no consumer\n`, `^$`},
		{"channel pause orders billing", 0, `done on 1 daemon`, `^$`},
		{"channel describe orders billing", 0, `Channel billing of orders: paused, depth 5`, `^$`},
		{"channel unpause --match orders/.*", 0, `done on 1 daemon`, `^$`},
		{"channel empty orders billing --yes", 0, `done on 1 daemon`, `^$`},
		{"topic ls -o csv", 0, `\norders,ok,0,0,0,0,0,0,0,5,25,1,0,0,1,0,ok\n`, `^$`},
		{"nsqd describe " + d.HTTP, 0, `1\.3\.0`, `^$`},
		{"nsqd drain " + d.HTTP + " --yes", 1, `^$`, `INVALID_OPTION\nhint: upstream nsqd cannot drain`},
		{"doctor", 0, `warn +quorum +nsqlookupds +the registry is not replicated: each nsqlookupd has only`, `^$`},
		{"cluster status", 1, `^$`, `not part of a replicated cluster\nhint: `},
		{"cluster stepdown", 1, `^$`, `not part of a replicated cluster\nhint: `},
		{"debug bundle -f " + filepath.Join(t.TempDir(), "b.tar.gz"), 0, `^$`, `: \d+ files`},
		{"topic delete orders --yes", 0, `done on 3 daemons`, `^$`},
		{"topic ls -o json", 0, `^\[\]\n$`, `no topics`},
	}
	for _, s := range steps {
		code, stdout, stderr := harness.NSQCtl(t, lookupds, strings.Fields(s.args)...)
		if code != s.code || !regexp.MustCompile(s.stdout).MatchString(stdout) || !regexp.MustCompile(s.stderr).MatchString(stderr) {
			t.Errorf("nsqctl %s: code %d, want %d\n%s\n%s", s.args, code, s.code, stdout, stderr)
		}
	}

	// The result may be incomplete, because an nsqd may be registered only with the killed
	// nsqlookupd.
	b.Kill()
	if code, _, stderr := harness.NSQCtl(t, lookupds, "topic", "ls"); code != 4 || !strings.Contains(stderr, b.HTTP) {
		t.Errorf("with one of two nsqlookupds: code %d, want 4\n%s", code, stderr)
	}
	a.Kill()
	if code, _, stderr := harness.NSQCtl(t, lookupds, "topic", "ls"); code != 3 {
		t.Errorf("without an nsqlookupd: code %d, want 3\n%s", code, stderr)
	}
}
