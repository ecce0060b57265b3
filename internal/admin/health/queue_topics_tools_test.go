package health

import (
	"slices"
	"strings"
	"testing"
)

func TestChannelOfAToolDoesNotHideAMissingChannel(t *testing.T) {
	w := newDeployment()
	for _, line := range []string{"topic t depth=7", "channel t/tail004711#ephemeral consumers=1"} {
		if err := w.run(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
	}
	w.evaluate()
	if !slices.ContainsFunc(w.last.Problems, func(p Problem) bool { return p.Kind == KindNoChannel }) {
		t.Errorf("got %+v, want a problem of kind %s", w.last.Problems, KindNoChannel)
	}
}
