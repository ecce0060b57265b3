package typed

import (
	"fmt"
	"time"

	"nsqraft/internal/cli/mask"
)

// Forever is the longest duration that an option can have. Adding it twice to the
// current time does not overflow a count of nanoseconds.
const Forever = 100 * 365 * 24 * time.Hour

// Warnings describe option values that a program accepts because upstream NSQ runs with
// them, although they are probably mistakes. Each names the flag and the effect.
type Warnings []string

// Addf appends a warning. It masks passwords and tokens in URLs.
func (w *Warnings) Addf(format string, args ...any) {
	*w = append(*w, mask.Text(fmt.Sprintf(format, args...)))
}

// Fit moves the value of a flag into the range from low to high, with a warning. A larger
// value becomes high, and a smaller one becomes fallback.
func Fit[T ~int | ~int64](w *Warnings, flag string, value *T, low, high, fallback T) {
	switch {
	case *value < low:
		w.Addf("--%s=%v is below the minimum of %v; using %v", flag, *value, low, fallback)
		*value = fallback
	case *value > high:
		w.Addf("--%s=%v is above the maximum; using %v", flag, *value, high)
		*value = high
	}
}

// FitHTTPTimeout is Fit for the timeouts of a daemon's HTTP client. Upstream NSQ reads 0
// as no timeout, so a value that is too small becomes the maximum of one hour.
func FitHTTPTimeout(w *Warnings, flag string, value *time.Duration) {
	Fit(w, flag, value, time.Millisecond, time.Hour, time.Hour)
}

// Usable returns the values of a repeated flag that pass check, and warns of the others.
// If there are values and none passes, it also returns the error of the last one.
func Usable(w *Warnings, flag string, values []string, check func(string) error) (usable []string, err error) {
	usable = values[:0:0] // keeps nil apart from empty, which GET /config shows
	for _, value := range values {
		if err = check(value); err != nil {
			err = fmt.Errorf("--%s: %w", flag, err)
			w.Addf("%v; ignoring this value", err)
			continue
		}
		usable = append(usable, value)
	}
	if len(usable) > 0 {
		return usable, nil
	}
	return usable, err
}
