package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"nsqraft/fsm/fsmpb"
)

// The audit log and the silences keep their newest notes, and can be restored at their limits. An
// earlier View does not change.
func TestNotesKeepTheNewestWithinTheirLimits(t *testing.T) {
	for _, tt := range []struct {
		name   string
		size   int // bytes in each text
		writes int
		write  func(id string, text []byte) *fsmpb.Mutation
		notes  func(*View) []Note
		want   int
	}{
		{"entries", 1, 2100, Record, (*View).Journal, 2000},
		{"bytes of entries", MaxEntry, 700, Record, (*View).Journal, 2 << 20 / (MaxEntry + 4)},
		{"notices", MaxNotice, 1100, Acknowledge, (*View).Notices, 1000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, w := New(), newModel()
			var middle *View
			var seen dump
			for i := range tt.writes {
				b := &fsmpb.Batch{Mutations: []*fsmpb.Mutation{tt.write(fmt.Sprintf("%04d", i), bytes.Repeat([]byte("x"), tt.size))}}
				r.Apply(uint64(i+1), 1, b)
				w.apply(uint64(i+1), 1, b)
				if i == tt.writes/2 {
					middle, seen = r.View(), dumpOf(r.View())
				}
			}
			notes := tt.notes(r.View())
			if len(notes) != tt.want || notes[len(notes)-1].ID != fmt.Sprintf("%04d", tt.writes-1) {
				t.Errorf("%d notes are kept, ending with %s; want %d, ending with the last one written", len(notes), notes[len(notes)-1].ID, tt.want)
			}
			if got := dumpOf(r.View()); !reflect.DeepEqual(got, w.dump()) {
				t.Error("the notes differ from the reference model's")
			}
			if !reflect.DeepEqual(dumpOf(middle), seen) {
				t.Error("an earlier View has changed")
			}
			checkRestores(t, r)
		})
	}
}
