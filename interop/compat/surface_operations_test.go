package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"nsqraft/interop/internal/harness"
)

// startOperatedSet starts a daemonSet with a dead-letter topic, a silence and the remaining policy settings.
// It is separate, because these change what the first set reports.
func startOperatedSet(t *testing.T) *daemonSet {
	t.Helper()
	s := startDaemonSet(t)
	for _, command := range []string{
		"channel create jobs worker",
		"policy set jobs --max-age=1s --dead-letter-topic=dead --max-idle=7d --delay-limit=6h --loss-limit=50 --yes",
		"policy set dead --exempt",
		"silence channel orders/shipping --planned --reason=upgrade --max-messages=100 --max-age=26h",
	} {
		if code, _, stderr := harness.NSQCtl(t, []string{s.http["nsqlookupd"]}, strings.Fields(command+" --timeout=30s")...); code != 0 {
			t.Fatalf("nsqctl %s: exit code %d\n%s", command, code, stderr)
		}
	}
	harness.MustSend(t, "POST", s.http["nsqd"], "/topic/create?topic=jobs", "")
	harness.MustSend(t, "POST", s.http["nsqd"], "/channel/create?topic=jobs&channel=worker", "")
	harness.MustSend(t, "POST", s.http["nsqlookupd"], "/journal?id=relayed", `{"id":1,"kind":"action","text":"relayed","for_user":"ann","remote_ip":"127.0.0.2"}`)
	return s
}

// awaitDeadLetter publishes a message that expires, unless a dead letter exists.
func (s *daemonSet) awaitDeadLetter(t *testing.T) {
	t.Helper()
	publish := sync.OnceFunc(func() { harness.MustSend(t, "POST", s.http["nsqd"], "/pub?topic=jobs", "expires") })
	harness.Eventually(t, harness.ReadyTimeout, "the message is a dead letter", func() error {
		a, err := harness.Request("GET", s.http["nsqd"], "/dead-letters?topic=dead", "")
		if err == nil && !strings.Contains(string(a.Body), "expired") {
			publish()
			err = fmt.Errorf("the dead letters are %s", a.Body)
		}
		return err
	})
}

// operationCommands are recorded as JSON and as CSV. Some consume the dead letter.
var operationCommands = []string{
	"dead-letter ls dead", "dead-letter count dead", "dead-letter delete dead --reason=expired --yes", "redrive dead --yes",
	"message ls orders shipping", "message delete orders shipping --state=deferred --dry-run",
	"topic publishers orders", "audit ls", "silence ls", "policy ls", "policy show jobs", "policy set jobs --max-depth=10 --dry-run",
}

// operationKeys returns the JSON keys of the commands and routes for messages, dead letters, policies,
// silences and the audit log.
func (s *daemonSet) operationKeys(t *testing.T) (lines []string) {
	for _, command := range operationCommands {
		s.awaitDeadLetter(t)
		lines = append(lines, s.commandKeys(t, command)...)
	}
	for _, request := range []string{
		"nsqd GET /dead-letters?topic=dead", "nsqd GET /dead-letters/counts?topic=dead",
		"nsqd POST /dead-letters/delete?topic=dead&contains=nothing", "nsqd POST /dead-letters/redrive?topic=dead&contains=nothing",
		"nsqd GET /messages?topic=orders&channel=shipping", "nsqd GET /policies", "nsqlookupd GET /policies", "nsqlookupd GET /notices",
	} {
		part := strings.Fields(request)
		lines = append(lines, keysOfText(t, request, harness.MustSend(t, part[1], s.http[part[0]], part[2], ""))...)
	}
	return lines
}

// csvColumns returns each column of the CSV output of nsqctl and nsqadmin, with its position. If a column
// of nsqctl has moved, see writeCSV in cmd/nsqctl/internal/render.
func (s *daemonSet) csvColumns(t *testing.T, _ []string) (lines []string) {
	add := func(name, text string) {
		header, _, _ := strings.Cut(text, "\n")
		for i, column := range strings.Split(header, ",") {
			lines = append(lines, fmt.Sprintf("%s %02d %s", name, i+1, column))
		}
	}
	dir := t.TempDir()
	backup := filepath.Join(dir, "backup")
	harness.NSQCtl(t, nil, "tls", "init", "--dir="+dir)
	harness.NSQCtl(t, []string{s.http["nsqlookupd"]}, "cluster", "backup", backup)
	for _, command := range slices.Concat(operationCommands, []string{
		"status", "doctor", "version", "top --count=1", "cluster status", "cluster members", "cluster restore --dry-run " + backup,
		"topic ls", "topic describe orders", "topic unpause orders", "topic empty orders --dry-run", "channel ls orders", "channel describe orders billing",
		"nsqd ls", "nsqd describe {node}", "nsqd replication", "tls show " + filepath.Join(dir, "ca.pem"),
		"config show --app=nsqd " + harness.WriteFile(t, "empty.toml", ""),
	}) {
		s.awaitDeadLetter(t)
		add(s.nsqctl(t, command, "csv"))
	}
	add("nsqadmin /topics", harness.MustSend(t, "GET", s.http["nsqadmin"], "/topics?format=csv", ""))
	return lines
}
