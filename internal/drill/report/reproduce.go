package report

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/drill/history"
)

// reproduceTimes is the number of repetitions in the command that reproduces a violation. A
// violation may not occur in every repetition.
const reproduceTimes = 10

// shellWords matches the words of a shell command, including their single quotes and backslashes.
var shellWords = regexp.MustCompile(`(?:\\.|[^\s']|'[^']*')+`)

// reproduceCommand returns a command that repeats one drill of run reproduceTimes times in the same
// environment. It returns "" if drill is empty or the run has no recorded command.
func reproduceCommand(run *history.Run, drill string) string {
	words := shellWords.FindAllString(shellCommand(run.Header.Command), -1)
	arguments := slices.Index(words, "run") + 1 // a wrapper's own arguments precede "run"
	if arguments == 0 || drill == "" {
		return ""
	}
	command := append(slices.Clip(words[:arguments]), oneLine(drill), fmt.Sprintf("--times=%d", reproduceTimes))
	for _, w := range words[arguments:] {
		name, _, _ := strings.Cut(strings.TrimPrefix(w, "'"), "=")
		if strings.HasPrefix(name, "-") && !slices.Contains([]string{"--profile", "--times", "--duration", "--against"}, name) {
			command = append(command, w)
		}
	}
	return strings.Join(command, " ")
}

// drillOf returns the drill during or after which the first violation of c occurred, or "" if
// it cannot be determined.
func drillOf(run *history.Run, c history.Claim) string {
	if of, ok := strings.CutPrefix(c.ID, "drill/"); ok {
		drill, _, _ := strings.Cut(of, "/")
		return drill
	}

	for _, text := range c.Violations {
		if found := faultNumber.FindStringSubmatch(text); found != nil {
			id, _ := strconv.Atoi(found[1]) // digits
			if i := slices.IndexFunc(run.Faults, func(f history.Fault) bool { return f.ID == id }); i >= 0 {
				return run.Faults[i].Drill
			}
		}

		if found := moments.FindStringSubmatch(text); found != nil {
			seconds, _ := strconv.ParseFloat(found[1], 64) // digits
			i, there := slices.BinarySearchFunc(run.Faults, dur(seconds), func(f history.Fault, t time.Duration) int {
				return cmp.Compare(f.Begin, t)
			})
			if there {
				i++
			}
			if i > 0 {
				return run.Faults[i-1].Drill
			}
		}
	}
	return ""
}
