package api_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestDebugListsRegistrationsWithTheirLastPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		f := simcluster.NewFrontEnds(t, reg)
		c := f.Identified(0)
		c.Send("REGISTER t c\n")
		identifiedAt := time.Now()
		reg.Apply(t, fsm.OpenSession(77, testkit.Producer(1))) // not connected to this member
		reg.Apply(t, fsm.Register(77, "t", ""))
		reg.Apply(t, fsm.CreateChannel("t", "idle"))
		time.Sleep(time.Minute)
		reg.Apply(t, fsm.SetTombstone("t", "hosta:4151"))

		var got map[string][]map[string]any
		if err := json.Unmarshal(testkit.Request(f.API, "GET /debug").Body.Bytes(), &got); err != nil {
			t.Fatal(err)
		}
		show := func(key string) (lines []string) {
			for _, r := range got[key] {
				lines = append(lines, fmt.Sprintf("%v %v %v %v %v", r["broadcast_address"], r["id"], int64(r["last_update"].(float64))/1e9, r["tombstoned"], int64(r["tombstoned_at"].(float64))/1e9))
			}
			return lines
		}
		seen, hidden := identifiedAt.Unix(), time.Now().Unix()
		for key, want := range map[string][]string{
			"client::":       {fmt.Sprintf("hosta pipe %d false 0", seen), "hostb 10.0.0.1:5000 0 false 0"},
			"topic:t:":       {fmt.Sprintf("hosta pipe %d true %d", seen, hidden), "hostb 10.0.0.1:5000 0 false 0"},
			"channel:t:c":    {fmt.Sprintf("hosta pipe %d false 0", seen)},
			"channel:t:idle": nil,
		} {
			if got := show(key); !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", key, got, want)
			}
		}
		if len(got) != 3 {
			t.Errorf("%d keys, want 3", len(got))
		}
		c.Close()
	})
}
