//go:build !linux

package main

import "errors"

var errNoTracepoints = errors.New("counting fsyncs requires Linux")

func fsyncTracepoint(string) (uint64, error) { return 0, errNoTracepoints }

type fsyncCounter struct{}

func (*fsyncCounter) attach(int, string) error { return errNoTracepoints }

func (*fsyncCounter) read() (int64, error) { return 0, nil }

func (*fsyncCounter) close() {}
