package internal_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// listedStages returns the names that ".ci/run --list" prints.
func listedStages(t *testing.T) []string {
	t.Helper()
	out, err := exec.Command("../.ci/run", "--list").CombinedOutput()
	if err != nil {
		t.Fatalf(".ci/run --list: %v\n%s", err, out)
	}

	var names []string
	for _, heading := range regexp.MustCompile(`(?m)^([a-z-]+) \(`).FindAllSubmatch(out, -1) {
		names = append(names, string(heading[1]))
	}
	if len(names) == 0 {
		t.Fatalf(".ci/run --list names no stage:\n%s", out)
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
