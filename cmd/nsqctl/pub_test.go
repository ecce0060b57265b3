package main

import (
	"slices"
	"strings"
	"testing"
)

func TestPubReadsLinesInCommonEncodings(t *testing.T) {
	for input, want := range map[string][]string{
		"one\ntwo\n":           {"one", "two"},
		"\ufeffone\r\n\r\ntwo": {"one", "two"},
		"\xff\xfeo\x00n\x00e\x00\n\x00t\x00w\x00o\x00": {"one", "two"},
	} {
		var got []string
		err := readMessages(strings.NewReader(input), false, func(body []byte) error {
			got = append(got, string(body))
			return nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
		}
		got = nil
		if readMessages(strings.NewReader(input), true, func(body []byte) error { got = append(got, string(body)); return nil }); !slices.Equal(got, []string{input}) {
			t.Errorf("%q as one message: got %q, want it unchanged", input, got)
		}
	}
}
