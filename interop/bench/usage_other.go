//go:build !linux

package main

import "errors"

var errNoProcfs = errors.New("measuring process resource usage requires Linux")

func childProcesses(string) (processes, error) { return processes{}, errNoProcfs }

func usageOfPID(int) (usage, error) { return usage{}, errNoProcfs }

func loadAverage() string { return "unknown" }
