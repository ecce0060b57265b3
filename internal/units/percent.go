package units

import (
	"fmt"
	"strconv"
	"strings"
)

// ParsePercent parses a whole percentage from 0 to 100, such as "50" or "50%".
func ParsePercent(text string) (int, error) {
	percent, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(text, "%")))
	if err != nil || percent < 0 || percent > 100 {
		return 0, fmt.Errorf("%q is not a whole percentage from 0 to 100", text)
	}
	return percent, nil
}
