package main

import (
	"errors"
	"fmt"
	"time"

	"nsqraft/interop/internal/capped"
)

// lightRate is the publishes per second of an application that is far from saturation.
const lightRate = 50

var lightLoad = fmt.Sprint(lightRate, " PUB/s")

// processes are daemons whose resources are measured as a sum.
type processes struct {
	pids    []int
	dir     string         // on the file system of their data
	volumes capped.Volumes // nil unless the data is on capped volumes
}

// used returns the CPU time, peak memory, threads and device usage since the processes started.
func (p processes) used() (sum resources, err error) {
	for _, pid := range p.pids {
		u, err := usageOfPID(pid)
		if err != nil {
			return sum, err
		}
		sum.cpu += u.cpu
		sum.peakMemory += u.peakResident
		sum.threads = max(sum.threads, u.threads)
	}
	sum.device, err = p.volumes.Usage()
	return sum, err
}

// usedSince is like used, but counts the CPU time and the device usage from an earlier result.
func (p processes) usedSince(before resources) (resources, error) {
	r, err := p.used()
	r.cpu -= before.cpu
	r.device = r.device.Since(before.device)
	return r, err
}

// countFsyncs returns a running counter, which the caller must close.
func (p processes) countFsyncs() (*fsyncCounter, error) {
	counter := new(fsyncCounter)
	for _, pid := range p.pids {
		if err := counter.attach(pid, p.dir); err != nil {
			counter.close()
			return nil, err
		}
	}
	return counter, nil
}

// measure returns the traffic of app, whose publishers must be running, with the resources used.
func (p processes) measure(app *application, during time.Duration) (r workloadResult, err error) {
	before, err := p.used()
	if err != nil {
		return r, err
	}
	if r.traffic, err = app.measure(during); err != nil {
		return r, err
	}
	if r.deliveries() == 0 || r.publishes == 0 {
		return r, fmt.Errorf("%d publishes and %d deliveries in %v; try a longer -window", r.publishes, r.deliveries(), during)
	}
	r.resources, err = p.usedSince(before)
	return r, err
}

// measureLightLoad runs the publishers of app at lightRate, and also counts the fsyncs. It returns
// when all messages are delivered.
func (p processes) measureLightLoad(app *application, warmUp, during time.Duration) (r workloadResult, err error) {
	if err := app.useAllQueues(); err != nil {
		return r, err
	}
	counter, err := p.countFsyncs()
	if err != nil {
		return r, err
	}
	defer counter.close()

	app.rate = lightRate
	app.startPublishers()
	time.Sleep(warmUp)
	before, beforeErr := counter.read()
	r, err = p.measure(app, during)
	after, afterErr := counter.read()
	r.fsyncs = after - before
	return r, errors.Join(err, beforeErr, afterErr, app.finish())
}
