package copies

import (
	"errors"
	"testing"

	"nsqraft/nsqd/internal/diskqueue"
)

// In the fixture, primary A sent messages 1 to 3. It then resent message 1 and finished message 2.
func TestFormat2FixtureIsSalvaged(t *testing.T) {
	k, err := OpenKeeper(unpack(t, "testdata/format2.tar"), diskqueue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	full := errors.New("disk full")
	if _, err := k.Salvage(func(string, []Message) error { return full }); !errors.Is(err, full) {
		t.Errorf("Salvage returned %v, want the callback's error", err)
	}
	got := ""
	give := func(_ string, messages []Message) error {
		for _, m := range messages {
			got += string(m.ID[15:])
		}
		return nil
	}
	if _, err := k.Salvage(give); err != nil || got != "3" || k.Salvaging() {
		t.Errorf("Salvage delivered %q, %v; want message 3", got, err)
	}
	got = ""
	if _, err := k.Take("A", give); err != nil || got != "1" {
		t.Errorf("Take delivered %q, %v; want message 1", got, err)
	}
}
