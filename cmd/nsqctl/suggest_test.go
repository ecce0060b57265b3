package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestUsageErrorsNameTheMistakeAndTheMeantCommand(t *testing.T) {
	for command, want := range map[string]string{
		"topic purge t --yes":             "unknown command \"purge\" for \"nsqctl topic\"\nhint: did you mean empty?",
		"sub t --channel=c":               "did you mean tail?",
		"info":                            "did you mean status?",
		"topic info t":                    "did you mean describe?",
		"purge":                           "did you mean nsqctl channel empty or nsqctl topic empty?",
		"drain":                           "did you mean nsqctl nsqd drain?",
		"dead-letter redrive t --yes":     "did you mean nsqctl redrive?",
		"topic delete t --dry-run=client": `invalid argument "client" for "--dry-run" flag: must be true or false`,
		"topic --yes":                     "unknown flag: --yes",
		"silence topic t --yes":           "unknown flag: --yes",
	} {
		var out bytes.Buffer
		if code := run(t.Context(), strings.Fields(command), strings.NewReader(""), &out, &out, noEnvironment); code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d and %q, want %d and %q", command, code, &out, exitUsage, want)
		}
	}
}
