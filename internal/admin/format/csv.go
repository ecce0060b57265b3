package format

import "regexp"

var (
	// formulaStart matches the first character of a formula at the start of a cell. Spreadsheets in many
	// locales split at semicolons or tabs instead of commas, and then also at quoted line breaks.
	formulaStart   = regexp.MustCompile(`(^[\s"]*|[;\t\r\n]"*)([-=+@＝＋－＠])`)
	negativeNumber = regexp.MustCompile(`^-([0-9]+(\.[0-9]+)?)?$`) // or the dash of a missing value
)

// CSVText returns text for a CSV cell, with an apostrophe before each part that a spreadsheet would evaluate
// as a formula. Negative numbers and all other text are unchanged.
func CSVText(text string) string {
	if negativeNumber.MatchString(text) {
		return text
	}
	return formulaStart.ReplaceAllString(text, "$1'$2")
}
