package seeded

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestSeedSelectsTheNumbersOfRand(t *testing.T) {
	draw := func(seed string) uint64 {
		t.Setenv(Variable, seed)
		return Rand(t, 3, 4).Uint64()
	}
	if got, want := draw(""), Pinned(3, 4).Uint64(); got != want {
		t.Errorf("the default seed gives %d, want %d as from Pinned", got, want)
	}
	if first, again, other := draw("7"), draw("7"), draw("8"); first != again || first == other {
		t.Errorf("the seeds 7, 7 and 8 give %d, %d and %d, want only the first two equal", first, again, other)
	}
}

func TestInvalidSeedIsRefused(t *testing.T) {
	for _, text := range []string{"new", "-1", "1.5", "2147483648"} {
		t.Setenv(Variable, text)
		if _, err := fromEnvironment(); err == nil || !strings.Contains(err.Error(), Variable) {
			t.Errorf("%q: got %v, want an error that names the variable", text, err)
		}
	}
}

func TestCommandSelectsOneTestWithItsTagsAndFlags(t *testing.T) {
	build := &debug.BuildInfo{Path: "nsqraft/fsm.test", Settings: []debug.BuildSetting{{Key: "GOOS", Value: "linux"}, {Key: "-tags", Value: "invariants"}}}
	got := command(build, "TestModel/it's_(1)", 9, []string{"-test.v=true", "-seeds=50"})
	want := `NSQRAFT_SEED=9 go test -count=1 -tags=invariants -run '^TestModel$/^it'\''s_\(1\)$' nsqraft/fsm '-seeds=50'`
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestFailedPropertyRepeatsWithItsSeed(t *testing.T) {
	const childVariable = "SEEDED_TEST_CHILD"
	if os.Getenv(childVariable) != "" {
		Check(t, func(t *rapid.T) {
			fmt.Println("drew", rapid.SliceOfN(rapid.Uint64(), 8, 8).Draw(t, "numbers"))
			t.Fatal("deliberate failure")
		})
	}

	firstDraw := func(seed string) string {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Dir, cmd.Env = t.TempDir(), []string{childVariable + "=1", Variable + "=" + seed}
		out, _ := cmd.CombinedOutput() // the child fails
		repeat := regexp.MustCompile(`to repeat this test: NSQRAFT_SEED=` + seed + ` go test .*\^` + t.Name() + `\$' nsqraft/internal/testing/seeded\n`)
		if !repeat.Match(out) {
			t.Fatalf("the failure lacks its command:\n%s", out)
		}
		if files, _ := os.ReadDir(cmd.Dir); len(files) > 0 {
			t.Errorf("the failure left %v in its directory", files)
		}
		return string(regexp.MustCompile(`drew .*`).Find(out))
	}
	if first, again, other := firstDraw("0"), firstDraw("0"), firstDraw("1"); first != again || first == other {
		t.Errorf("the seeds 0, 0 and 1 %s, %s and %s, want only the first two equal", first, again, other)
	}
}
