package format

import (
	"regexp"

	"nsqraft/internal/escape"
)

var (
	// formulaStart matches the first character of a formula at the start of a cell. Spreadsheets in many
	// locales split at semicolons instead of commas.
	formulaStart   = regexp.MustCompile(`(^[ "]*|;"*)([-=+@＝＋－＠])`)
	negativeNumber = regexp.MustCompile(`^-([0-9]+(\.[0-9]+)?)?$`) // or the dash of a missing value
)

// CSVText returns text for a CSV cell, with an apostrophe before each part that a spreadsheet would evaluate
// as a formula. It escapes unprintable characters, which could control a terminal. Negative numbers and all
// other text are unchanged.
func CSVText(text string) string {
	if negativeNumber.MatchString(text) {
		return text
	}
	return formulaStart.ReplaceAllString(escape.Unprintable(text), "$1'$2")
}
