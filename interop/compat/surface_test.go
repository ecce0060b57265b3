package compat

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

// recordSurface is set for a release, once CHANGELOG.md has a section with its version:
//
//	go test -C interop -count=1 -run Surface ./compat -record-surface
var recordSurface = flag.Bool("record-surface", false, "add the current interfaces to testdata/surface, so that later versions must keep them")

// TestSurface checks that every released interface still exists unchanged. Each file in
// testdata/surface lists one kind of interface, with one entry per line. New entries are allowed.
// -record-surface only adds entries, so a removal requires an edit of the file.
func TestSurface(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	now := "nsqd v" + newestRelease(t).Reported()
	if recorded, err := os.ReadFile("testdata/surface/version"); !*recordSurface && (err != nil || string(recorded) != now+"\n") {
		t.Errorf("testdata/surface records version %q, %v, but the newest release is %q; record its interfaces with -record-surface", recorded, err, now)
	}
	s, operated, recovery := startDaemonSet(t), startOperatedSet(t), startRecoverySet(t)
	fallback := fallbackKeys(t)
	operations := func(t *testing.T, _ []string) []string {
		return slices.Concat(operated.operationKeys(t), recovery.entries(t), fallback)
	}
	for name, list := range map[string]func(*testing.T, []string) []string{
		"flags":      flags,
		"config":     configKeys,
		"routes":     s.routes,
		"json":       s.jsonKeys,
		"metrics":    s.metrics,
		"nsqctl":     s.nsqctlKeys,
		"operations": operations,
		"csv":        operated.csvColumns,
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata/surface", name+".txt")
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			released := strings.Split(strings.TrimSpace(string(text)), "\n")
			if len(released) < 50 {
				t.Fatalf("%s has %d lines, want at least 50", file, len(released))
			}
			found := make(map[string]bool)
			begun := time.Now()
			// Some entries, such as rates, appear only after a while.
			harness.Eventually(t, harness.ReadyTimeout, "all released entries exist", func() error {
				for _, line := range list(t, released) {
					found[line] = true
				}
				missing := slices.DeleteFunc(slices.Clone(released), func(line string) bool { return found[line] })
				if len(missing) > 0 {
					return fmt.Errorf("%d of %d lines of %s are missing or have changed:\n%s", len(missing), len(released), file, strings.Join(missing, "\n"))
				}
				if *recordSurface && time.Since(begun) < 5*time.Second {
					return fmt.Errorf("still collecting new entries")
				}
				return nil
			})
			t.Logf("%d released, %d new", len(released), len(found)-len(released))
			if *recordSurface {
				all := strings.Join(slices.Sorted(maps.Keys(found)), "\n") + "\n"
				if err := os.WriteFile(file, []byte(all), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	if *recordSurface && !t.Failed() {
		if err := os.WriteFile("testdata/surface/version", []byte(now+"\n"), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// newestRelease returns the first version that has a section in the changelog.
func newestRelease(t *testing.T) releases.Release {
	changelog, err := os.ReadFile("../CHANGELOG.md")
	heading := regexp.MustCompile(`(?m)^## (\d\S*)`).FindSubmatch(changelog)
	if heading == nil {
		t.Fatalf("found no release in the changelog: %v", err)
	}
	return releases.Release{Version: string(heading[1])}
}

// flags returns a line for each flag of each program and command, with its default and whether it
// requires a value.
func flags(t *testing.T, released []string) (lines []string) {
	flag := regexp.MustCompile(`(?m)^  --?(\S+)( .+)?\n((?: {4}.*\n?)+)`)
	for _, app := range harness.Programs {
		help, _ := harness.RunToExit(t, harness.NSQRaftBin(app), "--help")
		for _, m := range flag.FindAllStringSubmatch(string(help), -1) {
			line := app + " --" + m[1]
			if m[2] != "" {
				line += " VALUE"
			}
			if line == "nsqd --node-id VALUE" {
				line += " default of the host"
			} else {
				line += defaultOf(m[3])
			}
			lines = append(lines, line)
		}
	}
	lines = slices.Concat(lines, commands(t, "nsqctl"), commands(t, "nsqdrill"))
	for _, line := range released {
		if path, ok := strings.CutPrefix(line, "nsqctl "); ok && !slices.Contains(lines, line) {
			lines = append(lines, hiddenName(t, path)...)
		}
	}
	return lines
}

// hiddenName returns the lines for an nsqctl command or flag that works although no help lists it.
// entry is a released line without the program's name.
func hiddenName(t *testing.T, entry string) []string {
	command, flag, isFlag := strings.Cut(entry, " --")
	path := strings.Fields(command)
	if !isFlag {
		// For an unknown command, nsqctl prints the help of its parent.
		_, help, _ := harness.NSQCtl(t, nil, append(path, "--help")...)
		if !regexp.MustCompile(fmt.Sprintf(`Usage:\n  nsqctl( [a-z-]+){%d} `, len(path))).MatchString(help) {
			return nil
		}
		return commands(t, "nsqctl", path...)
	}
	flag = "--" + strings.Fields(flag)[0]
	line := "nsqctl " + command + " " + flag
	switch code, _, stderr := harness.NSQCtl(t, nil, append(path, "--help", flag)...); {
	case code == 0:
		return []string{line}
	case strings.Contains(stderr, "flag needs an argument"):
		return []string{line + " VALUE"}
	}
	return nil
}

func defaultOf(usage string) string {
	m := regexp.MustCompile(`\((default [^()]*(?:\([^()]*\))?[^()]*)\)\s*$`).FindStringSubmatch(usage)
	if m == nil {
		return ""
	}
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return " " + strings.ReplaceAll(m[1], `"`+host+`"`, `"HOSTNAME"`)
}

// commands returns a command, its subcommands and their flags, as --help prints them. It repeats
// them for each alias of the command.
func commands(t *testing.T, app string, path ...string) (lines []string) {
	help, _ := harness.RunToExit(t, harness.NSQRaftBin(app), append(path, "--help")...)
	name := strings.Join(append([]string{app}, path...), " ")
	lines = []string{name}
	command := regexp.MustCompile(`^  (\S+)`)
	flag := regexp.MustCompile(`^ +(?:(-\w), |)--([\w-]+)(\S*)( ?\S.*?)?(?:  +(.*))?$`)
	section, aliases := "", []string(nil)
	for line := range strings.Lines(string(help)) {
		line = strings.TrimSuffix(line, "\n")
		if line == "" {
			continue
		}
		if line[0] != ' ' {
			section = line
			continue
		}
		if section == "Aliases:" {
			aliases = strings.Split(strings.TrimSpace(line), ", ")[1:] // the first is the name
		}
		if m := command.FindStringSubmatch(line); section == "Available Commands:" && m != nil && m[1] != "help" && m[1] != "completion" {
			lines = append(lines, commands(t, app, append(slices.Clone(path), m[1])...)...)
		}
		if m := flag.FindStringSubmatch(line); section == "Flags:" && m != nil {
			line := name + " --" + m[2]
			if m[1] != "" {
				line += " " + m[1]
			}
			if value := m[3] + m[4]; value != "" && value != "[=true|false]" { // a Boolean flag requires none
				line += " VALUE"
			}
			lines = append(lines, line+defaultOf(m[5]))
		}
	}
	own := lines
	for _, alias := range aliases {
		other := strings.TrimSuffix(name, path[len(path)-1]) + alias
		for _, line := range own {
			lines = append(lines, other+strings.TrimPrefix(line, name))
		}
	}
	return lines
}

// configKeys returns a line for each option of the daemons, with its flag, configuration key and
// environment variable.
func configKeys(t *testing.T, _ []string) (lines []string) {
	for _, app := range harness.Daemons {
		_, stdout, stderr := harness.NSQCtl(t, nil, "config", "show", "--app", app, "-o", "json", harness.WriteFile(t, "empty.toml", ""))
		var shown struct {
			Settings []struct{ Flag, Key, Env string }
		}
		if err := json.Unmarshal([]byte(stdout), &shown); err != nil {
			t.Fatalf("%v\n%s", err, stderr)
		}
		for _, s := range shown.Settings {
			if s.Key == "" {
				s.Key = "-"
			}
			lines = append(lines, fmt.Sprintf("%s --%s %s %s", app, s.Flag, s.Key, s.Env))
		}
	}
	return lines
}

// A daemonSet is one daemon of each kind, with enough activity to fill all responses and metrics.
type daemonSet struct {
	http map[string]string // address by program
}

func startDaemonSet(t *testing.T) *daemonSet {
	t.Helper()
	n := &harness.Node{TCP: harness.FreeAddr(t), HTTP: harness.FreeAddr(t), Raft: harness.FreeAddr(t)}
	n.Process = harness.NewProcess(t, "nsqlookupd", harness.NSQRaftBin("nsqlookupd"), "--node-id=n1", "--data-path="+t.TempDir(), "--broadcast-address=127.0.0.1",
		"--tcp-address="+n.TCP, "--http-address="+n.HTTP, "--raft-address="+n.Raft, "--initial-cluster=n1="+n.Raft)
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "nsqlookupd is ready", n.Ready)
	d := harness.StartNSQDIn(t, "ours", t.TempDir(), "--broadcast-address=127.0.0.1", "--lookupd-tcp-address="+n.TCP,
		"--max-heartbeat-interval=1h", "--topology-zone=a", "--topology-region=eu", "--e2e-processing-latency-percentile=0.99")

	harness.MustSend(t, "POST", d.HTTP, "/topic/create?topic=orders", "")
	for _, channel := range []string{"billing", "shipping"} {
		harness.MustSend(t, "POST", d.HTTP, "/channel/create?topic=orders&channel="+channel, "")
	}
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed([]string{n.HTTP}, "orders", d.HTTP))
	// The policy has every setting, and removes nothing.
	harness.MustSend(t, "POST", d.HTTP, "/topic/create?topic=failed_orders", "")
	harness.MustSend(t, "POST", n.HTTP, "/policy/set", `{"topic":"orders","max_attempts":1000,"dead_letter_topic":"failed_orders","max_depth":1000000,"max_bytes":1000000000,"max_age":"24h"}`)
	harness.MustSend(t, "POST", d.HTTP, "/pub?topic=orders&defer=3600000", "later")
	// Connect a producer and a consumer for the rest of the test, with one message in flight.
	for command, next := range map[string]string{harness.Pub("orders", "a"): "NOP\n", "SUB orders billing\n": "RDY 1\n"} {
		c, err := harness.DialV2(d.TCP)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		for _, command := range []string{harness.WithBody("IDENTIFY", `{"heartbeat_interval":3600000}`), command} { // these clients do not respond to heartbeats
			if err := c.Do(command); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := io.WriteString(c, next); err != nil {
			t.Fatal(err)
		}
	}
	// An absent nsqd adds the fields that report when it disconnected.
	absent := harness.StartNSQDOf(t, "ours", n.TCP)
	absent.Publish("lost", "x")
	harness.Eventually(t, harness.PropagationTimeout, "the second nsqd is registered", harness.Listed([]string{n.HTTP}, "lost", absent.HTTP))
	absent.Kill()
	// nsqadmin must not see that nsqd, or it would remember the topic there and not list it as inactive.
	harness.Eventually(t, harness.PropagationTimeout, "the killed nsqd is unregistered", harness.Listed([]string{n.HTTP}, "lost"))
	admin := (&harness.AdminFixture{Lookupds: []string{n.HTTP}}).StartAdmin(t, "ours")
	s := &daemonSet{http: map[string]string{"nsqlookupd": n.HTTP, "nsqd": d.HTTP, "nsqadmin": admin}}

	harness.MustSnapshot(t, n.HTTP)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=nobody_has_it", "")
	harness.MustSend(t, "POST", admin, "/api/topics", `{"topic":"made_by_nsqadmin"}`)
	harness.MustSend(t, "POST", n.HTTP, "/journal?id=named", fmt.Sprintf(`{"id":2,"at":%q,"kind":"action","text":"ann acted","user":"ann"}`, time.Now().Format(time.RFC3339)))
	for _, addr := range s.http { // adds an error to the metrics
		if _, err := harness.Request("GET", addr, "/nothing", ""); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// sourceDirs maps each daemon to the directory tree with its source.
var sourceDirs = map[string]string{"nsqlookupd": "lookupd", "nsqd": "nsqd", "nsqadmin": "nsqadmin"}

// expand replaces the wildcards in a route with existing names.
func (s *daemonSet) expand(path string) string {
	return strings.NewReplacer("{topic}", "orders", "{channel}", "billing", "{node}", s.http["nsqd"], "{opt}", "log_level", "{file}", "style.css").Replace(path)
}

// routes returns a line for each method of each route. The candidates are the released routes and
// all paths in the daemons' source. It probes each with PATCH, which no route accepts, and reads
// the methods from the Allow header.
func (s *daemonSet) routes(t *testing.T, released []string) (lines []string) {
	paths := make(map[[2]string]bool) // program and path
	for _, line := range released {
		route := strings.Fields(line)
		paths[[2]string{route[0], route[2]}] = true
	}
	literal := regexp.MustCompile(`"(?:[A-Z]+ )?(/[\w{}:./-]*)"`) // the tables of roles have the method too
	for app, dir := range sourceDirs {
		for _, m := range literal.FindAllStringSubmatch(harness.Source(t, dir), -1) {
			paths[[2]string{app, m[1]}] = true
		}
	}
	for route := range paths {
		a, err := harness.Request("PATCH", s.http[route[0]], s.expand(route[1]), "")
		if err != nil {
			t.Fatal(err)
		}
		if a.Status != http.StatusMethodNotAllowed {
			continue
		}
		for _, method := range regexp.MustCompile(`\w+`).FindAllString(strings.Join(a.Header.Values("Allow"), ","), -1) {
			if method != "OPTIONS" && method != "HEAD" {
				lines = append(lines, route[0]+" "+method+" "+route[1])
			}
		}
	}
	return lines
}

// jsonKeys returns each key in the JSON responses to GET requests, with its type. It sends the
// released requests and a request for each route.
func (s *daemonSet) jsonKeys(t *testing.T, released []string) (lines []string) {
	// nsqd omits a channel's publish rate a minute after the last publish.
	harness.MustSend(t, "POST", s.http["nsqd"], "/pub?topic=orders", "recent")
	requests := make(map[string]bool) // "program path?query"
	for _, line := range released {
		item := strings.Fields(line)
		requests[item[0]+" "+item[1]] = true
	}
	for _, line := range s.routes(t, nil) {
		if route := strings.Fields(line); route[1] == "GET" && route[2] != "/api/events" && !strings.Contains(route[2], "pprof") { // these routes block
			requests[route[0]+" "+route[2]] = true
		}
	}
	for r := range requests {
		app, target, _ := strings.Cut(r, " ")
		a, err := harness.Request("GET", s.http[app], s.expand(target), "")
		if err != nil {
			t.Fatal(err)
		}
		var value any
		if a.Status == http.StatusOK && json.Unmarshal(a.Body, &value) == nil {
			for _, key := range slices.DeleteFunc(keys(value, ""), growthKeys.MatchString) {
				lines = append(lines, r+" "+key)
			}
		}
	}
	return lines
}

// growthKeys matches the keys of a growing backlog, which appear only if the test is slow.
var growthKeys = regexp.MustCompile(`progress\.(growing_seconds|growth_rate|lagging) `)

// These patterns match the JSON keys that are data, such as topic names, and not part of the API.
var (
	dataNames     = regexp.MustCompile(`\b(orders|failed_orders|billing|shipping|made_by_nsqadmin|nobody_has_it|nsqadmin-peek-\w+#ephemeral)\b`)
	dataAddresses = regexp.MustCompile(`[\w.-]+:\d+$`)
)

// keys returns the path of each value in decoded JSON, with its type.
func keys(value any, path string) (lines []string) {
	switch v := value.(type) {
	case map[string]any:
		for key, value := range v {
			key = dataNames.ReplaceAllString(dataAddresses.ReplaceAllString(key, "<address>"), "<name>")
			lines = append(lines, keys(value, strings.TrimPrefix(path+"."+key, "."))...)
		}
	case []any:
		lines = append(lines, path+" list")
		for _, value := range v {
			lines = append(lines, keys(value, path+"[]")...)
		}
	case string:
		lines = append(lines, path+" string")
	case bool:
		lines = append(lines, path+" bool")
	case float64:
		lines = append(lines, path+" number")
	}
	return lines
}

// metrics returns each metric with its type and labels.
func (s *daemonSet) metrics(t *testing.T, _ []string) (lines []string) {
	sample := regexp.MustCompile(`^(\w+)(?:\{(.*)\})? `)
	part := regexp.MustCompile(`_(bucket|sum|count)$`)
	for app, addr := range s.http {
		kinds := make(map[string]string)
		for line := range strings.Lines(harness.MustSend(t, "GET", addr, "/metrics", "")) {
			if kind := strings.Fields(line); len(kind) == 4 && kind[1] == "TYPE" {
				kinds[kind[2]] = kind[3]
			}
			m := sample.FindStringSubmatch(line)
			if m == nil || strings.HasPrefix(m[1], "go_") || strings.HasPrefix(m[1], "process_") { // the standard metrics of the client library
				continue
			}
			name := m[1]
			if kinds[name] == "" {
				name = part.ReplaceAllString(name, "")
			}
			labels := make(map[string]bool)
			for _, label := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(m[2], -1) {
				labels[label[1]] = true
			}
			delete(labels, "le")
			delete(labels, "quantile")
			lines = append(lines, fmt.Sprintf("%s %s %s{%s}", app, name, kinds[name], strings.Join(slices.Sorted(maps.Keys(labels)), ",")))
		}
	}
	return lines
}

// nsqctlKeys returns each key in the JSON output of nsqctl, with its type.
func (s *daemonSet) nsqctlKeys(t *testing.T, _ []string) (lines []string) {
	for _, command := range []string{
		"status", "doctor", "cluster status", "cluster members", "topic ls", "topic describe orders", "channel ls orders", "channel describe orders billing",
		"nsqd ls", "nsqd describe {node}", "version", "config show --app=nsqd " + harness.WriteFile(t, "empty.toml", ""), "topic create made_by_nsqctl", "topic delete made_by_nsqctl --yes",
		"policy ls", "policy show orders",
	} {
		lines = append(lines, s.commandKeys(t, command)...)
	}
	return lines
}

// nsqctl runs a command, and returns its output and its name in the lists, which has no flags, paths or addresses.
func (s *daemonSet) nsqctl(t *testing.T, command, format string) (name, stdout string) {
	t.Helper()
	_, stdout, stderr := harness.NSQCtl(t, []string{s.http["nsqlookupd"]}, strings.Fields(s.expand(command)+" -o "+format)...)
	if stdout == "" {
		t.Fatalf("nsqctl %s -o %s has no output:\n%s", command, format, stderr)
	}
	return "nsqctl " + regexp.MustCompile(` (--|/|{)\S*`).ReplaceAllString(command, ""), stdout
}

// commandKeys returns the keys in the JSON output of an nsqctl command.
func (s *daemonSet) commandKeys(t *testing.T, command string) []string {
	t.Helper()
	name, stdout := s.nsqctl(t, command, "json")
	return keysOfText(t, name, stdout)
}

// keysOfText returns the keys in a JSON text, each preceded by name.
func keysOfText(t *testing.T, name, text string) (lines []string) {
	t.Helper()
	var value any
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, text)
	}
	for _, key := range keys(value, "") {
		lines = append(lines, name+" "+key)
	}
	return lines
}
