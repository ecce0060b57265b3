package policy

import (
	"strings"
	"time"

	"nsqraft/internal/units"
)

// A Duration is a time.Duration whose text form also accepts whole days, as in "7d" or "1d12h".
type Duration time.Duration

// String returns the duration without trailing zero units: "24h" instead of "24h0m0s".
func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. Its error wraps ErrInvalid.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := units.ParseDuration(string(text))
	if err != nil {
		return invalid("%v", err)
	}
	if parsed < 0 {
		return invalid("%q is not a duration of 0 or more", text)
	}
	*d = Duration(parsed)
	return nil
}
