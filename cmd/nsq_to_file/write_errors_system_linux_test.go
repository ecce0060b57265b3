//go:build system

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest/thinpool"
)

func TestLineAfterAFailedFsyncIsDurableOnExt4(t *testing.T) {
	v := thinpool.NewExt4(t)
	path := filepath.Join(v.Dir, "out.log")
	record := func(line string) error {
		f, err := appendTo(path)
		if err != nil {
			return err
		}
		defer f.abandon()
		return errors.Join(f.append([]byte(line)), f.sync())
	}

	before := record("before")
	v.Exhaust()
	during := record(strings.Repeat("x", 10_000))
	v.Extend()
	if after := record("after"); before != nil || during == nil || after != nil {
		t.Fatalf("the errors are %v, %v and %v; want only the second", before, during, after)
	}

	v.Remount()
	b, err := os.ReadFile(path)
	if got := string(b); !strings.HasPrefix(got, "before\n") || !strings.HasSuffix(got, "\nafter\n") {
		t.Errorf("the file has %.10q…%q, %v", got, got[max(0, len(got)-10):], err)
	}
}
