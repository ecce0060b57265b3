package format

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// Unknown is the placeholder for an unknown number.
const Unknown = "–"

// Integer writes 10206 as "10,206".
func Integer[T int | int32 | int64 | uint32 | uint64](n T) string {
	if uint64(n) > math.MaxInt64 && n > 0 {
		return humanize.BigComma(new(big.Int).SetUint64(uint64(n)))
	}
	return humanize.Comma(int64(n))
}

// Short formats a number in at most five characters: 9,999, 12.3k, 4.56M. It returns Unknown
// for NaN and infinities.
func Short(v float64) string {
	a := math.Abs(v)
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return Unknown
	case a < 9999.5:
		return humanize.Comma(int64(math.Round(v)))
	}
	for _, unit := range []string{"k", "M", "G", "T", "P", "E"} {
		v, a = v/1000, a/1000
		switch {
		case a < 9.995:
			return strconv.FormatFloat(v, 'f', 2, 64) + unit
		case a < 99.95:
			return strconv.FormatFloat(v, 'f', 1, 64) + unit
		case a < 999.5:
			return strconv.FormatFloat(v, 'f', 0, 64) + unit
		}
	}
	return strconv.FormatFloat(v*1e18, 'e', 1, 64)
}

// Rate writes a rate: 0.25, 7.5, 120, 12.3k. The unit is in the heading.
func Rate(v float64) string {
	a := math.Abs(v)
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return Unknown
	case a < 0.005:
		return "0"
	case a < 1:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case a < 10:
		return strings.TrimSuffix(strconv.FormatFloat(v, 'f', 1, 64), ".0")
	}
	return Short(v)
}

// SignedRate formats a rate of change like Rate, with a sign. It uses the Unicode minus, which
// is as wide as the plus.
func SignedRate(v float64) string {
	text := Rate(math.Abs(v))
	switch {
	case text == "0" || text == Unknown:
		return text
	case v < 0:
		return "−" + text
	}
	return "+" + text
}

// Quantile writes 0.999 as "p99.9".
func Quantile(q float64) string {
	return "p" + strconv.FormatFloat(math.Round(q*1e6)/1e4, 'f', -1, 64)
}

// AxisTop rounds v up to 1, 2 or 5 times a power of ten, for the axis of a chart. It returns 1 unless v is
// positive and finite.
func AxisTop(v float64) float64 {
	if v <= 0 || math.IsInf(v, 0) || math.IsNaN(v) {
		return 1
	}
	power := math.Pow(10, math.Floor(math.Log10(v)))
	for _, m := range []float64{1, 2, 5} {
		if v <= m*power*(1+1e-9) {
			return m * power
		}
	}
	return 10 * power
}
