package units

import (
	"fmt"
	"time"
)

// ParseTime parses a time in RFC 3339 format, or as the programs print it: "2026-12-28 14:00:00 UTC". The
// seconds, the time of day and the zone are optional. The default zone is UTC, so that a text means the
// same on every host. Other zones need a numeric offset, because their abbreviations are ambiguous.
func ParseTime(text string) (time.Time, error) {
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04", ""} {
		for _, zone := range []string{"", " UTC", "Z07:00", " Z07:00", " Z0700"} {
			if t, err := time.Parse(time.DateOnly+clock+zone, text); err == nil {
				return t, nil
			}
			if clock == "" { // 2026-12-28-14:00 is more likely a time of day than an offset
				break
			}
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time such as 2006-01-02, 2006-01-02 15:04 UTC or 2006-01-02T15:04:05+01:00", text)
}
