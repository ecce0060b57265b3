package units

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ParseDuration accepts the syntax of time.ParseDuration, and whole days of 24 hours before it, as in
// "7d" or "1d12h". Only a duration without days can be negative.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	number, rest, hasDays := strings.Cut(text, "d")
	days, daysErr := strconv.ParseUint(number, 10, 16)
	part, partErr := time.ParseDuration(cmp.Or(rest, "0"))
	sum := time.Duration(days)*24*time.Hour + part
	wellFormed := hasDays && daysErr == nil && partErr == nil
	inRange := part >= 0 && sum >= 0 // a negative sum has overflowed
	if !wellFormed || !inRange {
		return 0, fmt.Errorf("%q is not a duration such as 60s, 24h or 7d", text)
	}
	return sum, nil
}
