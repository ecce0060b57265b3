package conformance

import (
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// utilities lists the programs that this file compares with upstream.
var utilities = []string{"nsq_tail", "to_nsq", "nsq_stat", "nsq_to_nsq", "nsq_to_http"}

// A backend is the set of daemons against which a utility runs, from upstream NSQ or from nsqraft.
type backend struct {
	which string
	lookupds
}

func (w backend) nsqd(t *testing.T) *harness.NSQD {
	t.Helper()
	return harness.StartNSQDOf(t, w.which, w.tcp...)
}

// eachBackend runs a test of nsqraft's utilities with upstream daemons and with nsqraft daemons.
func eachBackend(t *testing.T, test func(*testing.T, backend)) {
	harness.SkipAgainstUpstream(t)
	t.Run("upstream daemons", func(t *testing.T) {
		t.Parallel()
		s := harness.StartSubject(t, "stock", harness.Reachable)
		test(t, backend{"stock", lookupds{[]string{s.TCP}, []string{s.HTTP}, []*harness.Process{s.Process}}})
	})
	t.Run("nsqraft daemons", func(t *testing.T) {
		t.Parallel()
		c := harness.StartCluster(t)
		w := backend{which: "ours", lookupds: lookupds{tcp: harness.TCPAddrs(c.Nodes), http: harness.HTTPAddrs(c.Nodes)}}
		for _, n := range c.Nodes {
			w.processes = append(w.processes, n.Process)
		}
		test(t, w)
	})
}

// TestUtilitiesHaveUpstreamFlagsAndDefaults compares the help of each utility with upstream's.
func TestUtilitiesHaveUpstreamFlagsAndDefaults(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	flags := func(which, app string) map[string]string {
		help, _ := harness.RunToExit(t, harness.UtilityBin(which, app), "-help")
		all := make(map[string]string)
		for _, f := range regexp.MustCompile(`(?m)^  -(\S+).*\n?(?:    \t.*)?`).FindAllStringSubmatch(string(help), -1) {
			value := regexp.MustCompile(`\(default ("[^"]*"|\S+)\)$`).FindStringSubmatch(f[0])
			all[f[1]] = ""
			if value != nil {
				all[f[1]] = value[1]
			}
		}
		return all
	}
	for _, app := range utilities {
		upstream, nsqraft := flags("stock", app), flags("ours", app)
		if len(upstream) < 5 {
			t.Fatalf("%s: parsed only %v from the help, want at least 5 flags", app, upstream)
		}
		for name, value := range upstream {
			if got, ok := nsqraft[name]; !ok || got != value {
				t.Errorf("%s: flag -%s has default %q (exists: %v), want %q", app, name, got, ok, value)
			}
		}
		for _, name := range []string{"version", "lookupd-http-address"} { // including to_nsq, which lacks them upstream
			if _, ok := nsqraft[name]; !ok {
				t.Errorf("%s has no flag -%s", app, name)
			}
		}
	}
}

// TestUtilityExitStatusAndOutputMatchUpstream runs the utilities with invalid arguments and with
// --version.
func TestUtilityExitStatusAndOutputMatchUpstream(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	const source = "--nsqd-tcp-address=127.0.0.1:1 "
	for _, tt := range []struct {
		app, args         string
		upstream, nsqraft int // exit status
		want              string
	}{
		{"nsq_tail", "--version", 0, 0, `^nsq_tail v1\.3\.0\S*\n$`},
		{"nsq_stat", "-version", 0, 0, `^nsq_stat v1\.3\.0\S*\n$`},
		{"nsq_to_nsq", "--version", 0, 0, `^nsq_to_nsq v1\.3\.0\S*\n$`},
		{"nsq_to_http", "--version", 0, 0, `^nsq_to_http v1\.3\.0\S*\n$`},
		{"to_nsq", "--version", 2, 0, ``},
		{"nsq_tail", "--colour=red", 2, 2, `flag provided but not defined: -colour`},
		{"nsq_tail", "--topic=a", 1, 1, `--nsqd-tcp-address or --lookupd-http-address required\n$`},
		{"nsq_tail", "--topic=a --nsqd-tcp-address=127.0.0.1:1", 1, 1, `connection refused`},
		{"nsq_tail", source, 1, 1, `--topic required\n$`},
		{"nsq_tail", source + "--topic=a --consumer-opt=colour,red", 2, 2, `invalid option colour`},
		{"to_nsq", source, 1, 1, `--topic required\n$`},
		{"to_nsq", source + "--topic=a --delimiter=ab", 1, 1, `--delimiter must be a single byte\n$`},
		{"to_nsq", source + "--topic=a", 0, 0, ``}, // nothing to publish
		{"nsq_stat", "--topic=a --channel=b --nsqd-http-address=127.0.0.1:1", 1, 1, `connection refused`},
		{"nsq_stat", "--topic=a --channel=b --nsqd-http-address=127.0.0.1:1 --count=0", 1, 1, `--count should be positive\n$`},
		{"nsq_stat", "--topic=a --channel=b --nsqd-http-address=127.0.0.1:1 --interval=0s", 1, 1, `--interval should be positive\n$`},
		{"nsq_to_nsq", source + "--topic=a", 1, 1, `--destination-nsqd-tcp-address required\n$`},
		{"nsq_to_nsq", source + "--topic=a(b) --destination-nsqd-tcp-address=127.0.0.1:1", 1, 1, `--topic is invalid\n$`},
		{"nsq_to_http", source + "--topic=a", 1, 1, `--get or --post required\n$`},
		{"nsq_to_http", source + "--topic=a --post=http://a --sample=2", 1, 1, `--sample must be between 0\.0 and 1\.0\n$`},
	} {
		for which, want := range map[string]int{"stock": tt.upstream, "ours": tt.nsqraft} {
			out, code := harness.RunToExit(t, harness.UtilityBin(which, tt.app), strings.Fields(tt.args)...)
			if code != want || !regexp.MustCompile(tt.want).Match(out) {
				t.Errorf("%s %s of %s: status %d, want %d and %s in\n%s", tt.app, tt.args, which, code, want, tt.want, out)
			}
		}
	}
}
