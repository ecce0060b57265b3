//go:build !linux

package main

import (
	"errors"

	"nsqraft/interop/host"
)

func usageOf(p *host.Process) (usage, error) {
	return usage{}, errors.New("measuring process resource usage requires Linux")
}

func loadAverage() string { return "unknown" }
