//go:build !linux

package main

import (
	"errors"
	"time"
)

func withSlowFsyncs(delay time.Duration, run func() error) error {
	if delay == 0 {
		return run()
	}
	return errors.New("delaying fsyncs requires Linux")
}
