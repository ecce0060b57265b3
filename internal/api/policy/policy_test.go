package policy

import (
	"encoding/json"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
)

func decode(t testing.TB, text string) (p Policy) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return p
}

func TestValidate(t *testing.T) {
	longest := strings.Repeat("x", 64)
	for _, tt := range []struct{ policy, want string }{
		{`"topic":"*","exempt":true`, ""},
		{`"topic":"` + longest + `*","channel":"` + longest + `","max_depth":1`, ""},
		{`"topic":"t","max_bytes":1,"overflow":"drop-oldest"`, ""},
		{`"topic":"t","max_attempts":65534,"dead_letter_topic":"d"`, ""},
		{`"topic":"t","max_age":"1s","dead_letter_topic":"d"`, ""},
		{`"topic":"t","max_age":"36500d"`, ""},

		{`"exempt":true`, "a topic or pattern is required"},
		{`"topic":"*.logs","exempt":true`, "has a * before its end"},
		{`"topic":"**","exempt":true`, "has a * before its end"},
		{`"topic":"a b","exempt":true`, `"a b" is not a topic or pattern`},
		{`"topic":"x` + longest + `","exempt":true`, "is not a topic or pattern"},
		{`"topic":"t","channel":"*","exempt":true`, `"*" is not a channel`},
		{`"topic":"t#ephemeral","exempt":true`, "ephemeral"},
		{`"topic":"t#ephemeral*","exempt":true`, "ephemeral"},
		{`"topic":"t","channel":"c#ephemeral","exempt":true`, "ephemeral"},
		{`"topic":"t"`, "set at least one"},
		{`"topic":"t","exempt":true,"max_depth":1`, "exempt cannot be combined"},
		{`"topic":"t","max_attempts":-1,"dead_letter_topic":"d"`, "between 1 and 65534"},
		{`"topic":"t","max_attempts":65535,"dead_letter_topic":"d"`, "between 1 and 65534"},
		{`"topic":"t","max_depth":-1`, "max-depth must be positive"},
		{`"topic":"t","max_bytes":-1`, "max-bytes must be positive"},
		{`"topic":"t","max_age":"999ms"`, "between 1s and 100 years"},
		{`"topic":"t","max_age":"36500d1s"`, "between 1s and 100 years"},
		{`"topic":"t","max_depth":1,"overflow":"drop"`, `not "drop"`},
		{`"topic":"t","max_age":"1s","overflow":"reject"`, "overflow requires"},
		{`"topic":"t","max_attempts":1`, "max-attempts requires dead-letter-topic"},
		{`"topic":"t","max_attempts":1,"dead_letter_topic":"d*"`, `"d*" is not a topic`},
		{`"topic":"t","max_attempts":1,"dead_letter_topic":"d#ephemeral"`, "would lose messages"},
		{`"topic":"t","max_depth":1,"dead_letter_topic":"d"`, "requires max-attempts or max-age"},
	} {
		p := decode(t, "{"+tt.policy+"}")
		if err := p.Validate(); (tt.want == "" && err != nil) || (tt.want != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%s: got %v, want %q", tt.policy, err, tt.want)
		}
	}
}

func TestThresholds(t *testing.T) {
	p, none := &Policy{MaxAttempts: 3, MaxDepth: 10, MaxBytes: 100, MaxAge: 50}, new(Policy)
	for name, tt := range map[string]struct{ got, want bool }{
		"at both size limits": {p.Exceeds(10, 100), false},
		"too deep":            {p.Exceeds(11, 100), true},
		"too large":           {p.Exceeds(10, 101), true},
		"one attempt left":    {p.Exhausted(2), false},
		"no attempt left":     {p.Exhausted(3), true},
		"almost expired":      {p.Expired(100, 149), false},
		"expired":             {p.Expired(100, 150), true},
		"from the future":     {p.Expired(1000, 150), false},
		"without settings":    {none.Exceeds(math.MaxInt64, math.MaxInt64) || none.Exhausted(math.MaxUint16) || none.Expired(0, math.MaxInt64), false},
	} {
		if tt.got != tt.want {
			t.Errorf("%s: got %v, want %v", name, tt.got, tt.want)
		}
	}
}

func TestCounter(t *testing.T) {
	var c Counter
	for _, step := range []struct {
		n    int
		now  int64
		want Counter
	}{
		{0, 5, Counter{}},
		{2, 10, Counter{Total: 2, Last: 10, Since: 10, Burst: 2}},
		{3, 69, Counter{Total: 5, Last: 69, Since: 10, Burst: 5}},
		{1, 129, Counter{Total: 6, Last: 129, Since: 129, Burst: 1}},
	} {
		c.Add(step.n, step.now)
		if c != step.want {
			t.Errorf("after %d messages at %d: got %+v, want %+v", step.n, step.now, c, step.want)
		}
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0s", "90s": "1m30s", "10m": "10m", "60m": "1h", "1h10m": "1h10m", "3610s": "1h0m10s", "1.5s": "1.5s", "7d": "168h", "1d12h": "36h",
		"": "", "5": "", "d": "", "-1s": "", "-1d": "", "1d-1h": "", "1.5d": "", "1d1d": "", "1h1d": "", "1w": "", " 1s": "", "65536d": "", "65535d2562047h": "",
	} {
		var d Duration
		if err := d.UnmarshalText([]byte(text)); (want == "" && !errors.Is(err, ErrInvalid)) || (want != "" && (err != nil || d.String() != want)) {
			t.Errorf("%q: got %s, %v; want %q", text, d, err, want)
		}
	}
	random := seeded.Rand(t, 1, 2)
	for range 2000 {
		unit := []time.Duration{1, time.Second, time.Minute, time.Hour}[random.IntN(4)]
		want := Duration(time.Duration(random.Int64() >> random.IntN(30)).Truncate(unit))
		var got Duration
		if err := got.UnmarshalText([]byte(want.String())); err != nil || got != want {
			t.Fatalf("%d is written as %s and read as %d, %v", want, want, got, err)
		}
	}
}
