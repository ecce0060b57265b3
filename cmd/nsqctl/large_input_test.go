package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"nsqraft/cmd/internal/load"
	"nsqraft/internal/api/cluster"
)

// zeros is an endless input.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestRestoreRejectsAnotherFileWithoutReadingIt(t *testing.T) {
	cc := &clusterCommands{console: &console{stdin: zeros{}}}
	if _, err := cc.readBackup(t.Context(), "-"); !errors.Is(err, cluster.ErrNoBackup) {
		t.Errorf("got %v, want %v", err, cluster.ErrNoBackup)
	}
}

func TestPubNamesALineThatIsTooLong(t *testing.T) {
	err := readMessages(t.Context(), io.MultiReader(strings.NewReader("one\n\n"), zeros{}), false, func([]load.Record) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "line 3 is longer than 64") {
		t.Errorf("got %v, want an error for line 3", err)
	}
}
