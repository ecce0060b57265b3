package format

import (
	"testing"
	"time"
)

func TestPhrases(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{Count(1, "nsqd"), "1 nsqd"},
		{Count(0, "nsqd"), "0 nsqds"},
		{Count(int64(2500), "message"), "2,500 messages"},
		{Verb(1, "answers", "answer"), "answers"},
		{Verb(0, "answers", "answer"), "answer"},
		{Size(-1), "0 B"},
		{Size(2 << 20), "2.0 MiB"},
		{Span(0), "0 s"},
		{Span(80 * time.Microsecond), "80 µs"},
		{Span(250 * time.Millisecond), "250 ms"},
		{Span(1500 * time.Millisecond), "1.5 s"},
		{Span(41 * time.Second), "41 s"},
		{Span(59700 * time.Millisecond), "1m"},
		{Span(-125 * time.Second), "−2m5s"},
		{Span(200 * time.Minute), "3h20m"},
		{Span(74 * time.Hour), "3d2h"},
		{List(nil), ""},
		{List([]string{"a"}), "a"},
		{List([]string{"a", "b", "c"}), "a, b and c"},
		{List([]string{"a", "b", "c", "d"}), "a, b, c and 1 more"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
