package health

import (
	"slices"
	"strings"
	"testing"
)

// A redrive returns each dead letter to its recorded source, so the command never guesses a destination.
func TestRedriveCommand(t *testing.T) {
	const (
		idle    = `policy={"applied":{"topic":"*","max_attempts":5,"dead_letter_topic":"dead"}}`
		failed  = `policy={"applied":{"topic":"*","max_attempts":5,"dead_letter_topic":"dead"},"dead_lettered":{"total":3}}`
		redrive = "nsqctl redrive dead --lookupd-http-address=n1:4161"
	)
	for _, tt := range []struct{ name, script, want string }{
		{"one source after a restart", "channel t/c " + idle + "\ntopic dead depth=3", redrive},
		{"one of two sources has failed", "channel t/c " + failed + "\nchannel t/d " + idle + "\ntopic dead depth=3", redrive},
		{"some are of unknown origin", "channel t/c " + failed + "\nchannel t/d " + idle + "\ntopic dead depth=4", redrive},
		{"two sources have failed", "channel t/c " + failed + "\nchannel u/c " + failed + "\ntopic dead depth=3", redrive},
		{"the source has no channel", "topic t " + failed + "\ntopic dead depth=3", redrive},
	} {
		w := newDeployment()
		for line := range strings.Lines(tt.script) {
			if err := w.run(strings.Fields(line)); err != nil {
				t.Fatal(err)
			}
		}
		w.evaluate()
		i := slices.IndexFunc(w.last.Problems, func(p Problem) bool { return p.Kind == KindDeadLetters })
		if i < 0 || w.last.Problems[i].Command != tt.want || w.last.Topics[0].Word != "dead letters" || w.last.Severity() != Note {
			t.Errorf("%s: got %+v and state %+v, want the command %q", tt.name, w.last.Problems, w.last.Topics[0].State, tt.want)
		}
	}
}
