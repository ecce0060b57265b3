package queue

import (
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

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

// errorHook is a logger that calls a function for each error.
type errorHook struct {
	hclog.Logger
	onError func()
}

func (l errorHook) Error(string, ...any) { l.onError() }

func TestConcurrentSaveClearsAMetadataFailure(t *testing.T) {
	opts := options.Default()
	opts.DataPath, opts.MemQueueSize = t.TempDir(), 0
	s := newServer(opts, testkit.Log(t)) // not opened, so nothing is saved in the background
	defer s.Close()
	f := s.metadata
	f.log = errorHook{f.log, func() {
		if err := os.Remove(f.path()); err != nil {
			t.Error(err)
		}
		if err := f.save(); err != nil {
			t.Error(err)
		}
	}}
	if err := os.Mkdir(f.path(), 0o700); err != nil {
		t.Fatal(err)
	}
	if f.persist() == nil {
		t.Fatal("nsqd.dat has replaced a directory")
	}
	if err := s.Health(); err != nil {
		t.Errorf("nsqd.dat is up to date, but the server is unhealthy: %v", err)
	}
}
