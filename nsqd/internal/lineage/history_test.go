package lineage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestHistoryAfterARestart(t *testing.T) {
	const files = 7
	for _, tt := range []struct {
		name             string
		end              func(*History)
		covered, crashed bool
	}{
		{"graceful exit", func(h *History) { h.Close(files) }, true, false},
		{"crash", func(*History) {}, true, true},
		{"changed files", func(h *History) { h.Close(files + 1) }, false, false},
		{"reset", func(h *History) { h.Reset(); h.Advance(); h.Close(files) }, false, false},
		{"truncated history", func(h *History) { os.Truncate(h.path, headerSize+spanSize) }, false, false},
		{"too many restarts", func(h *History) {
			for range maxSpans {
				h.position++
				h.Advance()
			}
		}, false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "history")
			h := Open(path, files)
			sent := Span{First: h.Advance(), Last: h.Advance()}
			tt.end(h)
			h = Open(path, files)
			h.Advance()
			if span, covered := h.Spans().Find(sent); covered != tt.covered || span.Crashed != tt.crashed {
				t.Errorf("Find returns %+v, %v", span, covered)
			}
			if sent.Last++; h.Spans().Covers(Spans{sent}) {
				t.Error("the history covers a position that it never stored")
			}
		})
	}
}
