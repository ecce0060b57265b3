package main

import (
	"os"
	"strings"
	"testing"
)

func TestNoticesAreCurrent(t *testing.T) {
	want, err := notices("../../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, required := range []string{"\ngithub.com/hashicorp/raft/LICENSE\n", "Mozilla Public License, version 2.0"} {
		if !strings.Contains(want, required) {
			t.Errorf("the notices lack %q", required)
		}
	}
	if got, err := os.ReadFile("../../../THIRD_PARTY_NOTICES"); string(got) != want {
		t.Errorf("THIRD_PARTY_NOTICES is out of date (read error: %v); run: go run ./deploy/internal/notices >THIRD_PARTY_NOTICES", err)
	}
}
