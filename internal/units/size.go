package units

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// sizeUnits is in descending order.
var sizeUnits = []struct {
	name  string
	bytes int64
}{
	{"PiB", 1 << 50}, {"PB", 1e15}, {"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9},
	{"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"kB", 1e3}, {"B", 1},
}

// maxSizeText bounds the length of a size, and so the cost of its exact arithmetic.
const maxSizeText = 64

// ParseSize returns the positive number of bytes in text such as "10GiB", "1.5 GB", "500k" or "4096".
// Units with an i are powers of 1024, and the others are powers of 1000. Case is ignored, and the B
// is optional. A fraction of a byte is dropped.
func ParseSize(text string) (int64, error) {
	invalid := fmt.Errorf("%q is not a positive size such as 10GiB, 500MB or 4096", text)
	if len(text) > maxSizeText || strings.Contains(text, ",") { // humanize reads 1,5GB as 15 GB
		return 0, invalid
	}
	size, err := humanize.ParseBigBytes(strings.TrimSpace(text)) // ParseBytes reads 4.1MB as 4,099,999 bytes
	switch {
	case err != nil:
		return 0, invalid
	case !size.IsInt64():
		return 0, fmt.Errorf("size %q is too large", text)
	case size.Sign() == 0:
		return 0, fmt.Errorf("size %q is less than one byte", text)
	}
	return size.Int64(), nil
}

// ParseSizeOption is ParseSize for the options that are integers in upstream NSQ. A number without a unit
// keeps the syntax of Go's integer flags, which includes 0, negative numbers and 0x400.
func ParseSizeOption(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 0, 64)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s is out of range", text)
	case strings.Trim(text, "0123456789.") == "":
		return 0, fmt.Errorf("%q is not a whole number of bytes or a size such as 64MiB", text)
	}
	return ParseSize(text)
}

// ExactSize formats a positive number of bytes without rounding, so that ParseSize returns n: "10GiB",
// "500kB", "1234B".
func ExactSize(n int64) string {
	for _, unit := range sizeUnits {
		if n > 0 && n%unit.bytes == 0 {
			return strconv.FormatInt(n/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatInt(n, 10) + "B"
}
