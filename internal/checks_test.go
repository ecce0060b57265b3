package internal_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// listedStages returns the names that ".ci/run --list" prints for the given stages, or for all.
func listedStages(t *testing.T, stages ...string) []string {
	t.Helper()
	out, err := exec.Command("../.ci/run", append([]string{"--list"}, stages...)...).CombinedOutput()
	if err != nil {
		t.Fatalf(".ci/run --list %v: %v\n%s", stages, err, out)
	}

	var names []string
	for _, heading := range regexp.MustCompile(`(?m)^([a-z-]+) \(`).FindAllSubmatch(out, -1) {
		names = append(names, string(heading[1]))
	}
	if len(names) == 0 {
		t.Fatalf(".ci/run --list %v names no stage:\n%s", stages, out)
	}
	return names
}

// A stage without a command would always pass.
func TestEveryStageHasACommandAMakeTargetAndAJob(t *testing.T) {
	stages := listedStages(t)
	for file, pattern := range map[string]string{
		".ci/run":                  `(?ms)^stage\(\) \{.*^    NAME\)`,
		"Makefile":                 `(?m)^NAME:|^CI_STAGES :=(.*\\\n)*.*\sNAME\s`,
		".github/workflows/ci.yml": `(?m)stages:( [a-z-]+)* NAME[ ,]|- NAME$`,
	} {
		content, err := os.ReadFile("../" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, stage := range stages {
			if !regexp.MustCompile(strings.ReplaceAll(pattern, "NAME", stage)).Match(content) {
				t.Errorf("%s lacks the stage %s", file, stage)
			}
		}
	}
}

func TestFormerStageNamesStillWork(t *testing.T) {
	const former = `privileged staticcheck ansible-lint generate race limits drill selftest darwin fuzz simulation
		simulation-defects limits-long production situations playbook adoption drill-auto selftest-all deploy install`
	names := strings.Fields(former)
	if stages := listedStages(t, names...); len(stages) != len(names) {
		t.Errorf("%d former names select the %d stages %v, want one stage each", len(names), len(stages), stages)
	}
	if stages := listedStages(t, "test-privileged"); len(stages) != 1 || stages[0] != "test-system" {
		t.Errorf("test-privileged selects %v, want test-system", stages)
	}
}
