package queue

import (
	"slices"
	"testing"

	"nsqraft/nsqd/internal/options"
)

func TestKillLosesNothingInADurableChannelOfAnEphemeralTopic(t *testing.T) {
	inLab(t, func(o *options.Options) { o.SyncEvery = 1 }, func(l *lab) {
		l.Consumer("t#ephemeral", "c", 0)
		published := l.publishEach("t#ephemeral", 0, 100)
		if got := l.killed().bodies("t#ephemeral", "c"); !slices.Equal(got, published) {
			l.T.Errorf("%d of %d acknowledged messages were delivered", len(got), len(published))
		}
	})
}
