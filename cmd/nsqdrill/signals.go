package main

import (
	"os"
	"os/signal"
	"syscall"
)

// hangUp returns SIGHUP as a further signal that interrupts a run, or nothing if the signal is ignored, as
// under nohup. A closed terminal can send it twice, so it stays caught after the first one.
func hangUp() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return nil
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	return []os.Signal{syscall.SIGHUP}
}

// catchRepeatedSignals keeps a second SIGINT or SIGTERM from ending the process until release is
// called. The first one still interrupts the run.
func catchRepeatedSignals() (release func()) {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGINT, syscall.SIGTERM)
	return func() { signal.Stop(caught) }
}
