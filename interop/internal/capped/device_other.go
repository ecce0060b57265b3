//go:build !linux

package capped

import "errors"

// Available returns an error, because capped volumes require Linux.
func Available() error { return errors.New("capped volumes require Linux") }

// With returns the error of Available.
func With(string, int, Limits, func(Volumes) error) error { return Available() }
