package releases

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/version"
)

func TestEachCommitHasItsVersion(t *testing.T) {
	if out, err := exec.Command("git", "rev-parse", "--is-shallow-repository").CombinedOutput(); err != nil || string(out) != "false\n" {
		t.Skipf("the test requires a full clone: %v: %s", err, out)
	}
	for _, r := range table {
		source, err := exec.Command("git", "show", r.Commit+":internal/version/version.go").CombinedOutput()
		if want := `const Version = "` + r.Reported() + `"`; err != nil || !strings.Contains(string(source), want) {
			t.Errorf("commit %s lacks %s: %v\n%s", r.Commit, want, err, source)
		}
	}
}

// Without a new row, the upgrade tests would skip a release unnoticed.
func TestPreviousPrecedesTheCurrentVersionInTheChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	var newestFirst []string
	for _, heading := range regexp.MustCompile(`(?m)^## (\d\S*)`).FindAllSubmatch(changelog, -1) {
		newestFirst = append(newestFirst, Release{Version: string(heading[1])}.Reported())
	}

	// The current version has no section until it is released.
	earlier := newestFirst[slices.Index(newestFirst, version.Version)+1:]
	if len(earlier) == 0 || earlier[0] != Previous().Reported() {
		t.Errorf("the table ends with %s, want the release before %s in %q", Previous().Version, version.Version, newestFirst)
	}
}
