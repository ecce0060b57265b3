package options

import (
	"strings"

	"nsqraft/internal/units"
)

// A Size is a number of bytes. Its text may have a unit, as in 256MiB.
type Size int64

// UnmarshalText implements encoding.TextUnmarshaler. An empty text means 0.
func (s *Size) UnmarshalText(text []byte) error {
	if trimmed := strings.TrimSpace(string(text)); trimmed == "" || trimmed == "0" {
		*s = 0
		return nil
	}
	n, err := units.ParseSize(string(text))
	if err == nil {
		*s = Size(n)
	}
	return err
}

// String returns the text of s.
func (s Size) String() string {
	if s == 0 {
		return "0"
	}
	return units.ExactSize(int64(s))
}
