package queue

import (
	"os"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestMetadataInALaterFormatIsRefused(t *testing.T) {
	for content, refused := range map[string]bool{
		`{"format":2,"topics":{"any":"form"}}`: true,
		`{"topics":[],"format":3}`:             true,
		`{"format":1,"topics":[]}`:             false,
		`{"topics":[],"version":"99.0.0"}`:     false, // a later version that uses the same format
	} {
		opts := options.Default()
		opts.DataPath = t.TempDir()
		s := newServer(opts, testkit.Log(t))
		if err := os.WriteFile(s.metadata.path(), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.topics.load(); (err != nil) != refused || refused && !strings.Contains(err.Error(), "later version") {
			t.Errorf("nsqd.dat is %s: %v, want it refused: %v", content, err, refused)
		}
	}
}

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
	if err := s.metadata.persist(); err != nil {
		t.Fatal(err)
	}
	deleted := func(name string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(s.metadata.path()); err != nil || strings.Contains(string(b), `"name":"`+name+`"`) {
			t.Errorf("after the deletion of %s, nsqd.dat is %s (%v)", name, b, err)
		}
	}
	deleted("audit", topic.DeleteChannel("audit"))
	deleted("orders", s.DeleteTopic("orders"))
}

func TestMetadataMayStartWithAByteOrderMark(t *testing.T) {
	b := []byte("\ufeff" + `{"format":9,"topics":[{"name":"t"}]}`)
	if saved, err := decodeMetadata(b); err != nil || len(saved.Topics) != 1 || formatOf(b) != 9 {
		t.Errorf("got %+v in format %d, %v; want one topic in format 9", saved, formatOf(b), err)
	}
}
