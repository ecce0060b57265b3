package queue

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/testkit"
)

// upstreamMetadata has the keys of nsqd.dat that upstream nsqd writes.
type upstreamMetadata struct {
	Topics  []datapath.SavedTopic `json:"topics"`
	Version string                `json:"version"`
}

// newUnopenedServer returns a server that saves nothing in the background, with the named topics.
func newUnopenedServer(t testing.TB, topics ...string) *testServer {
	t.Helper()
	opts := options.Default()
	opts.DataPath = t.TempDir()
	s := newServer(opts, testkit.Log(t))
	t.Cleanup(func() { s.Close() })
	for _, name := range topics {
		if _, err := s.Topic(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.metadata.Persist(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCachedMetadataEqualsAFreshEncoding(t *testing.T) {
	s, random := newUnopenedServer(t), seeded.Rand(t, 1, 2)
	for range 40 {
		for range random.IntN(12) {
			name := fmt.Sprint("t", random.IntN(15), []string{"", "", "#ephemeral"}[random.IntN(3)])
			topic, err := s.Topic(name)
			if err != nil {
				t.Fatal(err)
			}
			switch random.IntN(8) {
			case 0:
				err = s.DeleteTopic(name)
			case 1:
				err = topic.SetPaused(random.IntN(2) == 0)
			case 2:
				_, err = topic.Channel("c")
			case 3:
				if c := topic.FindChannel("c"); c != nil {
					err = c.SetPaused(random.IntN(2) == 0)
				}
			case 4:
				err = topic.DeleteChannel("c")
			}
			if err != nil && !errors.Is(err, ErrChannelNotFound) {
				t.Fatal(err)
			}
		}
		fresh := upstreamMetadata{Topics: []datapath.SavedTopic{}, Version: version.Version}
		for _, topic := range s.topics.sorted() {
			if !topic.ephemeral {
				fresh.Topics = append(fresh.Topics, topic.saved())
			}
		}
		want, err := json.Marshal(fresh)
		if err := errors.Join(err, s.metadata.Persist()); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(s.env.dir.Path("nsqd.dat")); err != nil || string(got) != string(want) {
			t.Fatalf("nsqd.dat is %s, error %v; want %s", got, err, want)
		}
	}
}
