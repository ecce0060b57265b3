package policy

import (
	"strconv"
	"strings"
	"time"
)

// A Duration is a time.Duration whose text form also accepts whole days, as in "7d" or "1d12h".
type Duration time.Duration

const day = 24 * time.Hour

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
	malformed := invalid("%q is not a duration such as 90s, 24h or 7d", text)
	rest, days := string(text), uint64(0)
	if number, after, found := strings.Cut(rest, "d"); found {
		var err error
		if days, err = strconv.ParseUint(number, 10, 16); err != nil {
			return malformed
		}
		rest = after
		if rest == "" {
			rest = "0"
		}
	}
	part, err := time.ParseDuration(rest)
	if err != nil || part < 0 || part+time.Duration(days)*day < 0 {
		return malformed
	}
	*d = Duration(part + time.Duration(days)*day)
	return nil
}
