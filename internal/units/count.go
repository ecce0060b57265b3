package units

import (
	"errors"
	"strconv"
)

// ParseCount parses a whole number such as "1000", "1_000" or "0x10". Unlike Go's integer flags, it does not
// read "010" as octal. Its error is a *strconv.NumError.
func ParseCount(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		return strconv.ParseInt(text, 0, 64)
	}
	return n, err
}
