package production

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nsqraft/interop/internal/harness"
)

// commandLog is the file in the site's directory with the arguments of each nsqctl that succeeded.
const commandLog = "nsqctl.log"

const onRealSystemd = "deploy/package/test.sh runs its commands, and package playbook does the task on a secured cluster"

// excused gives the reason for each nsqctl command, nsqadmin action and runbook that
// TestSecuredCluster does not run.
var excused = map[string]string{
	"nsqctl dev": "it starts its own cluster on loopback",
	"operations/cluster-operations.md#Restart or reboot a host": onRealSystemd,
	"operations/cluster-operations.md#Replace a member":         onRealSystemd,

	"operations/cluster-operations.md#Host failure":                 "it only introduces its subsections",
	"operations/cluster-operations.md#The host is permanently lost": "TestLostHostIsReplacedOrRemoved takes its steps",
	"operations/cluster-operations.md#Two of three hosts are down":  "it has no commands, and refers to Disaster recovery",
}

// checkCoverage fails for each nsqctl command, nsqadmin action and runbook that has neither succeeded
// nor an excuse, and for each excuse that is not needed.
func checkCoverage(s *site) {
	existing := slices.Concat(s.nsqctlCommandNames(),
		s.names("nsqadmin ", `(?m)^\t"(\w+)": +\{auth\.`, harness.Source(s.t, "nsqadmin")),
		s.names("operations/cluster-operations.md#", `(?m)^##+ (.+)$`, s.read("../docs/operations/cluster-operations.md")))
	metrics := s.machines["admin"].run("curl -sf http://127.0.0.1:4171/metrics")
	done := slices.Concat(s.followed,
		s.names("nsqctl ", `(?m)^(.+)$`, s.read(filepath.Join(s.dir, commandLog))),
		s.names("nsqadmin ", `nsqadmin_actions_total\{action="(\w+)",result="done"\}`, metrics))
	needed := make(map[string]bool)
	for _, name := range existing {
		covered := slices.ContainsFunc(done, func(d string) bool { return startsWithWords(d, name) })
		for excuse := range excused {
			if !covered && startsWithWords(name, excuse) {
				covered, needed[excuse] = true, true
			}
		}
		if !covered {
			s.t.Errorf("%s has not succeeded on the secured cluster; run it, or add a reason to excused", name)
		}
	}
	for excuse := range excused {
		if !needed[excuse] {
			s.t.Errorf("%s was run or does not exist; remove it from excused", excuse)
		}
	}
	s.t.Logf("checked %d commands, actions and runbooks", len(existing))
}

// startsWithWords treats a hyphen as a space, as the names of man pages do.
func startsWithWords(text, words string) bool {
	return strings.HasPrefix(strings.ReplaceAll(text, "-", " ")+" ", strings.ReplaceAll(words, "-", " ")+" ")
}

// names returns prefix plus the first group of each match of pattern. There must be a match.
func (s *site) names(prefix, pattern, text string) (names []string) {
	s.t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		names = append(names, prefix+match[1])
	}
	if len(names) == 0 {
		s.t.Fatalf("nothing matches %s in:\n%s", pattern, text)
	}
	return names
}

// nsqctlCommandNames returns the commands without subcommands, as "nsqctl topic create". It
// derives them from the names of the man pages.
func (s *site) nsqctlCommandNames() []string {
	pages := s.machines["admin"].run("nsqctl man pages && ls pages")
	all := s.names("nsqctl ", `(?m)^nsqctl (.+)\.1$`, strings.ReplaceAll(pages, "-", " "))
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		return slices.ContainsFunc(all, func(other string) bool { return strings.HasPrefix(other, name+" ") })
	})
}
