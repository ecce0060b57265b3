package wire

import (
	"strings"
	"testing"
)

func TestReadJSONLinesNamesTheLimitOfAnOversizedLine(t *testing.T) {
	err := ReadJSONLines(strings.NewReader(`"`+strings.Repeat("x", 200)+"\"\n"), 100, func(string) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "exceeds the limit of 100 bytes") {
		t.Errorf("the error is %v, want it to name the limit", err)
	}
}
