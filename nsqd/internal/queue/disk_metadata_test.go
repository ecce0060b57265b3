package queue

import (
	"os"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestDeletionIsSavedBeforeItReturns(t *testing.T) {
	opts := options.Default()
	opts.DataPath = t.TempDir()
	s := newServer(opts, testkit.Log(t)) // not opened, so nothing is saved in the background
	defer s.Close()
	topic, err := s.Topic("orders")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := topic.Channel("audit"); err != nil {
		t.Fatal(err)
	}
	if err := s.metadata.Persist(); err != nil {
		t.Fatal(err)
	}
	deleted := func(name string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(s.env.dir.Path("nsqd.dat")); err != nil || strings.Contains(string(b), `"name":"`+name+`"`) {
			t.Errorf("after the deletion of %s, nsqd.dat is %s (%v)", name, b, err)
		}
	}
	deleted("audit", topic.DeleteChannel("audit"))
	deleted("orders", s.DeleteTopic("orders"))
}
