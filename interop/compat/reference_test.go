package compat

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

var updateReference = flag.Bool("update-reference", false, "write the generated pages of docs/reference instead of checking them")

const (
	referenceDir = "../docs/reference"
	regenerate   = "go test -C interop -count=1 -run TestReference ./compat -update-reference"
)

// TestReference checks that the pages in docs/reference match the programs.
func TestReference(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	s := startDaemonSet(t)
	for name, generate := range map[string]func(*testing.T) string{
		"flags.md":    flagReference,
		"commands.md": commandReference,
		"metrics.md":  s.metricReference,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(referenceDir, name)
			want := "<!-- Generated; do not edit. To update: " + regenerate + " -->\n\n" + generate(t)
			if *updateReference {
				if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if diff := cmp.Diff(strings.Split(fileText(t, path), "\n"), strings.Split(want, "\n")); diff != "" {
				t.Errorf("%s is stale; run: %s\n-page +programs:\n%s", path, regenerate, diff)
			}
		})
	}
	t.Run("http-api.md", func(t *testing.T) {
		documented := documentedRoutes(t)
		released := strings.Split(strings.TrimSpace(fileText(t, "testdata/surface/routes.txt")), "\n")
		served := s.routes(t, slices.Concat(documented, released, sharedPaths(t)))
		served = slices.DeleteFunc(served, isPageOrProfile)
		slices.Sort(served)
		if diff := cmp.Diff(documented, slices.Compact(served)); diff != "" {
			t.Errorf("update the tables of %s/http-api.md\n-documented +served:\n%s", referenceDir, diff)
		}
	})
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// isPageOrProfile reports whether a route, as "program METHOD path", belongs to nsqadmin's web interface or to Go's
// profiler. The manual does not list those routes.
func isPageOrProfile(route string) bool {
	fields := strings.Fields(route)
	program, path := fields[0], fields[2]
	if program != "nsqadmin" {
		return strings.HasPrefix(path, "/debug/pprof")
	}
	return !strings.HasPrefix(path, "/api/") && !slices.Contains([]string{"/config/{opt}", "/ping", "/livez", "/readyz", "/metrics"}, path)
}

// documentedRoutes returns the routes in the first column of the tables of http-api.md,
// sorted, each as "program METHOD path".
func documentedRoutes(t *testing.T) (routes []string) {
	route := regexp.MustCompile("`([A-Z]+ /[^`]*)`")
	app := ""
	for line := range strings.Lines(fileText(t, filepath.Join(referenceDir, "http-api.md"))) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			app = strings.TrimSpace(heading)
		}
		if strings.HasPrefix(line, "|") {
			for _, m := range route.FindAllStringSubmatch(strings.Split(line, "|")[1], -1) {
				routes = append(routes, app+" "+m[1])
			}
		}
	}
	slices.Sort(routes)
	return routes
}

// sharedPaths returns a candidate route on each daemon for every path that a shared
// package declares. daemonSet.routes finds only the paths in a daemon's own directory tree.
func sharedPaths(t *testing.T) (routes []string) {
	declaration := regexp.MustCompile(` = "(/[\w{}./-]+)"`)
	for _, m := range declaration.FindAllStringSubmatch(harness.Source(t, "internal"), -1) {
		for _, app := range harness.Daemons {
			routes = append(routes, app+" GET "+m[1])
		}
	}
	return routes
}

// markdownCell returns text on one line, escaped for a table cell.
func markdownCell(text string) string {
	return strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`).Replace(strings.Join(strings.Fields(text), " "))
}

func helpText(t *testing.T, command ...string) string {
	t.Helper()
	out, _ := harness.RunToExit(t, harness.NSQRaftBin(command[0]), append(slices.Clone(command[1:]), "--help")...)
	return string(out)
}

func flagReference(t *testing.T) string {
	settings := make(map[string]string) // variable and file key, by "program --flag"
	for _, line := range configKeys(t, nil) {
		fields := strings.Fields(line)
		for _, name := range fields[2:] {
			if name != "-" {
				settings[fields[0]+" "+fields[1]] += "<br>`" + name + "`"
			}
		}
	}
	entry := regexp.MustCompile(`(?m)^  --?(\S+)(.*)\n((?: {4}.*\n?)+)`)
	// A default that is described in words is followed by its value on this host.
	hostDefault := regexp.MustCompile(`; if not set: ([^()]*) \(default [^()]*\)$`)

	var page strings.Builder
	page.WriteString("# Flag reference\n\n" +
		"For the daemons, each flag is followed by its configuration file key and its environment variable.\n" +
		"See [Configuration](configuration.md) for precedence, and the [command reference](commands.md) for nsqctl and nsqdrill.\n")
	for _, app := range harness.Programs {
		help := helpText(t, app)
		entries := entry.FindAllStringSubmatch(help, -1)
		if len(entries) == 0 || len(entries) != strings.Count(help, "\n  -") {
			t.Fatalf("parsed only %d flags in the help of %s:\n%s", len(entries), app, help)
		}
		fmt.Fprintf(&page, "\n## %s\n\n| Flag | Value | Description |\n|---|---|---|\n", app)
		for _, m := range entries {
			fmt.Fprintf(&page, "| `--%s`%s | %s | %s |\n", m[1], settings[app+" --"+m[1]], markdownCell(m[2]),
				hostDefault.ReplaceAllString(markdownCell(m[3]), " (default: $1)"))
		}
	}
	return page.String()
}

func commandReference(t *testing.T) string {
	return "# Command reference\n\n" +
		"The help of every [nsqctl](nsqctl.md) and [nsqdrill](../operations/fault-injection.md) command.\n" +
		"Flags that a subcommand inherits, such as `--help`, are listed once, under the parent command.\n" +
		commandSections(t, "nsqctl") + commandSections(t, "nsqdrill")
}

var (
	inheritedHelp = regexp.MustCompile(`(?s)\n(Global Flags:|Use "\w).*`)
	// The sections of a command's subcommands repeat these parts of its help.
	subcommandList = regexp.MustCompile(`(?m)^Available Commands:\n(.+\n)+\n?`)
	groupUsage     = regexp.MustCompile(`(?m)^(Usage|Examples):\n(.+\n)+\n?`)
	// helpFlag matches the line of --help, with its heading if that has no other flag.
	helpFlag = regexp.MustCompile(`\nFlags:\n +-h, --help\S* .*\n$|(?m)^ +-h, --help\S* .*\n`)
)

// commandSections returns a section for command and for each of its subcommands.
func commandSections(t *testing.T, command ...string) string {
	help := strings.TrimSpace(inheritedHelp.ReplaceAllString(helpText(t, command...), "")) + "\n"
	hasSections := strings.Contains(help, "Available Commands:\n") && command[len(command)-1] != "completion"

	text := help
	if len(command) > 1 {
		text = helpFlag.ReplaceAllString(text, "")
	}
	if len(command) > 1 && hasSections {
		text = subcommandList.ReplaceAllString(text, "")
		if !strings.Contains(text, "\nFlags:\n") {
			text = groupUsage.ReplaceAllString(text, "")
		}
	}
	if slices.Equal(command, []string{"nsqdrill", "list"}) {
		text = referToFlags(t, text, "nsqdrill", "run")
	}
	sections := fmt.Sprintf("\n#%s %s\n\n```text\n%s\n```\n", strings.Repeat("#", len(command)), strings.Join(command, " "), strings.TrimSpace(text))

	_, list, _ := strings.Cut(help, "Available Commands:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	for line := range strings.Lines(list) {
		if sub := strings.Fields(line)[0]; sub != "help" && hasSections {
			sections += commandSections(t, append(slices.Clone(command), sub)...)
		}
	}
	return sections
}

// referToFlags replaces the flags at the end of help with their names. The command other must describe each
// of them in the same words.
func referToFlags(t *testing.T, help string, other ...string) string {
	described := strings.Join(strings.Fields(helpText(t, other...)), " ")
	text, flags, _ := strings.Cut(help, "\nFlags:\n")
	var names []string
	for line := range strings.Lines(flags) {
		words := strings.Fields(line)
		if !strings.Contains(described, strings.Join(words, " ")) {
			t.Errorf("the help of %v lacks %q", other, line)
		}
		names = append(names, words[0])
	}
	return fmt.Sprintf("%s\nFlags, described under %s:\n  %s\n", text, strings.Join(other, " "), strings.Join(names, "\n  "))
}

// metricReference scrapes running daemons, because only a scrape shows a metric's type.
func (s *daemonSet) metricReference(t *testing.T) string {
	sets := append(startOptionalFeatures(t), s)
	declared := declaredMetrics(t)
	helpLine := regexp.MustCompile(`(?m)^# HELP (\w+) (.*)$`)
	rows := make(map[string]string) // by metric name
	harness.Eventually(t, harness.ReadyTimeout, "every declared metric is exported", func() error {
		for _, s := range sets {
			help := make(map[string]string)
			for _, addr := range s.http {
				for _, m := range helpLine.FindAllStringSubmatch(harness.MustSend(t, "GET", addr, "/metrics", ""), -1) {
					help[m[1]] = m[2]
				}
			}
			for _, line := range s.metrics(t, nil) {
				fields := strings.Fields(line)
				kind, labels, _ := strings.Cut(strings.TrimSuffix(fields[2], "}"), "{")
				if name := fields[1]; help[name] != "" {
					rows[name] = fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, kind, strings.ReplaceAll(labels, ",", ", "), markdownCell(help[name]))
				}
			}
		}
		for _, name := range declared {
			if rows[name] == "" {
				return fmt.Errorf("no daemon exports %s; enable its feature in startOptionalFeatures", name)
			}
		}
		return nil
	})

	var page strings.Builder
	page.WriteString("# Metrics reference\n\n" +
		"Each daemon serves these Prometheus metrics at `/metrics`, with the standard `go_*` and `process_*` metrics.\n" +
		"A metric of an optional feature, such as TLS, is absent while that feature is disabled.\n" +
		"The labels `le` and `quantile` are not listed. See [Monitoring](../operations/monitoring.md) for alerts and the dashboard.\n")
	for _, app := range harness.Daemons {
		fmt.Fprintf(&page, "\n## %s\n\n| Metric | Type | Labels | Description |\n|---|---|---|---|\n", app)
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			if strings.HasPrefix(name, app+"_") {
				page.WriteString(rows[name])
			}
		}
	}
	return page.String()
}

// declaredMetrics returns the metric names found in the daemons' source, so that a
// metric that needs an optional feature is not silently omitted from the reference.
func declaredMetrics(t *testing.T) (names []string) {
	for app, dir := range sourceDirs {
		declaration := regexp.MustCompile(`\b(?:(?:describe|gauge|state)\("|Name: +"` + app + `_)(\w+)",`)
		before := len(names)
		for _, m := range declaration.FindAllStringSubmatch(harness.Source(t, dir), -1) {
			names = append(names, app+"_"+m[1])
		}
		if len(names) == before {
			t.Fatalf("found no metric declarations in %s", dir)
		}
	}
	return names
}

// startOptionalFeatures starts daemons that export the metrics missing from startDaemonSet:
// certificate expiry, refused clients, failed reloads, pauses, ready consumers, absences, follower lag, message replication and notifications.
func startOptionalFeatures(t *testing.T) []*daemonSet {
	dir := t.TempDir()
	for _, args := range [][]string{{"tls", "init"}, {"tls", "issue", "host", "127.0.0.1"}} {
		if code, _, stderr := harness.NSQCtl(t, nil, append(args, "--dir="+dir)...); code != 0 {
			t.Fatalf("nsqctl %v: %s", args, stderr)
		}
	}
	cert, key := "tls-cert="+filepath.Join(dir, "host.pem"), "tls-key="+filepath.Join(dir, "host.key")

	var members []*harness.Node
	raft := []string{harness.FreeAddr(t), harness.FreeAddr(t)}
	for i, id := range []string{"n1", "n2"} {
		n := &harness.Node{TCP: harness.FreeAddr(t), HTTP: harness.FreeAddr(t), Raft: raft[i]}
		n.Process = harness.NewProcess(t, id, harness.NSQRaftBin("nsqlookupd"), "--node-id="+id, "--data-path="+t.TempDir(), "--broadcast-address=127.0.0.1",
			"--tcp-address="+n.TCP, "--http-address="+n.HTTP, "--raft-address="+n.Raft,
			"--initial-cluster=n1="+raft[0]+",n2="+raft[1], "--"+cert, "--"+key)
		n.Args = harness.MemberFlags(n.Args...)
		n.MustStart()
		members = append(members, n)
	}
	for _, n := range members {
		harness.Eventually(t, harness.ReadyTimeout, "nsqlookupd is ready", n.Ready)
	}
	d := harness.StartNSQDIn(t, "ours", t.TempDir(), "--broadcast-address=127.0.0.1", "--lookupd-tcp-address="+members[0].TCP,
		"--copies=2", "--https-address="+harness.FreeAddr(t), "--"+cert, "--"+key)

	for _, target := range []string{"/topic/create?topic=p", "/channel/create?topic=p&channel=c", "/topic/pause?topic=p", "/channel/pause?topic=p&channel=c"} {
		harness.MustSend(t, "POST", d.HTTP, target, "")
	}

	if err := harness.Consumer(t, "p", func(*nsq.Message) error { return nil }).ConnectToNSQD(d.TCP); err != nil {
		t.Fatal(err)
	}
	killed := harness.StartNSQDOf(t, "ours", members[0].TCP)
	killed.Publish("stranded", "x")
	harness.Eventually(t, harness.ReadyTimeout, "the topic is registered", func() error {
		return harness.Get(members[1].HTTP, "/lookup?topic=stranded", new(struct{}))
	})
	killed.Kill()
	harness.ReplaceCrashedNSQD(t, members[0])

	endpoint := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(endpoint.Close)
	admin := (&harness.AdminFixture{Lookupds: []string{members[0].HTTP}}).StartAdmin(t, "ours", "--notification-http-endpoint="+endpoint.URL,
		"--http-client-"+cert, "--http-client-"+key, "--http-client-tls-root-ca-file="+filepath.Join(dir, "ca.pem"))
	harness.MustSend(t, "POST", admin, "/api/topics", `{"topic":"notified"}`)
	if err := os.Remove(filepath.Join(dir, "host.key")); err != nil {
		t.Fatal(err)
	}

	clients := harness.StartClientFixture(t)
	clients.ExportAllMetrics()

	return []*daemonSet{
		{http: map[string]string{"nsqlookupd": clients.Lookupd.HTTP, "nsqd": clients.NSQD.HTTP}},
		{http: map[string]string{"nsqlookupd": members[0].HTTP, "nsqd": d.HTTP, "nsqadmin": admin}},
		{http: map[string]string{"nsqlookupd": members[1].HTTP}},
	}
}

// TestManualLinks checks that every relative link leads to an existing file and heading,
// and that the manual's index links to every page.
func TestManualLinks(t *testing.T) {
	t.Parallel()
	fenced := regexp.MustCompile("(?s)```.*?```")
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`)
	heading := regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation := regexp.MustCompile(`[^\w -]`)
	prose := func(path string) string { return fenced.ReplaceAllString(fileText(t, path), "") }
	const indexPage = "../docs/README.md"
	index := prose(indexPage)

	for _, pattern := range []string{"../*.md", "../*/DESIGN.md", indexPage, "../docs/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("no pages match %s: %v", pattern, err)
		}
		for _, page := range pages {
			name, inManual := strings.CutPrefix(page, "../docs/")
			if inManual && page != indexPage && !strings.Contains(index, "]("+name+")") {
				t.Errorf("%s does not link to %s", indexPage, page)
			}
			for _, m := range link.FindAllStringSubmatch(prose(page), -1) {
				target, anchor := page, m[2]
				if m[1] != "" {
					target = filepath.Join(filepath.Dir(page), m[1])
				}
				isAnchor := func(h []string) bool {
					return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor
				}
				if _, err := os.Stat(target); err != nil {
					t.Errorf("%s: %v", page, err)
				} else if anchor != "" && !slices.ContainsFunc(heading.FindAllStringSubmatch(prose(target), -1), isAnchor) {
					t.Errorf("%s: %s has no heading #%s", page, target, anchor)
				}
			}
		}
	}
}
