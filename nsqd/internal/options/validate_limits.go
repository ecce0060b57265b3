package options

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"nsqraft/internal/cli/typed"
)

const (
	// year bounds the timeouts that upstream nsqd does not have.
	year = 365 * 24 * time.Hour
	// maxSize bounds bodies and buffers, so that a whole frame fits the protocol's int32.
	maxSize = 1 << 30
	// maxDatagram is the largest UDP payload over IPv4.
	maxDatagram = 65507
)

// validateLimits rejects the numbers and durations with which upstream nsqd does not work,
// and those out of range that upstream does not have.
func (o *Options) validateLimits() error {
	switch {
	case o.NodeID < 0 || o.NodeID >= 1024:
		return errors.New("--node-id must be [0,1024)") // upstream's text, as is the next
	case o.MaxDeflateLevel < 1 || o.MaxDeflateLevel > 9:
		return errors.New("--max-deflate-level must be [1,9]")
	case o.StatsdAddress != "" && o.StatsdInterval <= 0:
		return positive("statsd-interval", o.StatsdInterval)
	}
	return cmp.Or(
		notNegative("mem-queue-size", o.MemQueueSize),
		inRange("mem-queue-bytes", o.MemQueueBytes, 0, 1<<50),
		notNegative("max-channel-consumers", o.MaxChannelConsumers),
		positive("max-msg-size", o.MaxMsgSize),
		positive("max-rdy-count", o.MaxRdyCount),
		positive("sync-timeout", o.SyncTimeout),
		positive("output-buffer-timeout", o.OutputBufferTimeout),

		inRange("disk-reserve", o.DiskReserve, 0, 1<<40),
		inRange("copies", o.Copies, 1, 2),
		inRange("copies-required", cmp.Or(o.CopiesRequired, o.Copies), 1, 2),
		inRange("copies-disk-percent", o.CopiesDiskPercent, 0, 100),
		inRange("max-connections", o.MaxConnections, 1, 1<<24),
		inRange("takeover-after", o.TakeoverAfter, 0, year),
		inRange("takeover-after-stop", o.TakeoverAfterStop, 0, year),
		inRange("max-defer-timeout", o.MaxDeferTimeout, 0, typed.Forever),
		inRange("client-timeout", o.ClientTimeout, 10*time.Millisecond, year),
		inRange("drain-timeout", o.DrainTimeout, 0, year),
	)
}

// clampLimits replaces out-of-range numbers and durations with a limit or the default, and adds a
// warning to w for each. They are not errors, because upstream nsqd accepts them.
func (o *Options) clampLimits(w *typed.Warnings) {
	const ms, day = time.Millisecond, 24 * time.Hour
	defaults := Default()
	if o.SyncEvery < 1 {
		w.Addf("--sync-every=%d disables fsync by message count; only --sync-timeout applies. "+
			"Use --sync-every=1 to sync every message", o.SyncEvery)
		o.SyncEvery = math.MaxInt32
	}
	if o.DiskReserve > 0 && o.DiskReserve < 64<<10 {
		w.Addf("--disk-reserve is only %d bytes, so publishes fail on a full disk. Give a unit, as in --disk-reserve=64MiB", o.DiskReserve)
	}
	if o.MemQueueBytes > 0 && o.MemQueueBytes < 64<<10 {
		w.Addf("--mem-queue-bytes is only %d bytes, so most messages are queued on disk. "+
			"Give a unit, as in --mem-queue-bytes=256MiB", o.MemQueueBytes)
	}
	if o.MaxBytesPerFile > 0 && o.MaxBytesPerFile <= 1000 {
		w.Addf("--max-bytes-per-file is only %d bytes, so nsqd creates a file for every few messages. "+
			"Give a unit, as in --max-bytes-per-file=100MiB", o.MaxBytesPerFile)
	}
	typed.Fit(w, "sync-every", &o.SyncEvery, 1, math.MaxInt32, 1)
	typed.Fit(w, "sync-timeout", &o.SyncTimeout, ms, day, ms)
	typed.Fit(w, "mem-queue-size", &o.MemQueueSize, 0, 1<<30, 0)
	typed.Fit(w, "max-bytes-per-file", &o.MaxBytesPerFile, 1, 1<<40, defaults.MaxBytesPerFile)

	typed.Fit(w, "max-msg-size", &o.MaxMsgSize, 1, maxSize, 1)
	typed.Fit(w, "max-body-size", &o.MaxBodySize, 1, math.MaxInt32, defaults.MaxBodySize)
	typed.Fit(w, "msg-timeout", &o.MsgTimeout, ms, typed.Forever, defaults.MsgTimeout)
	typed.Fit(w, "max-msg-timeout", &o.MaxMsgTimeout, ms, typed.Forever, defaults.MaxMsgTimeout)
	typed.Fit(w, "max-req-timeout", &o.MaxReqTimeout, 0, typed.Forever, 0)

	typed.Fit(w, "max-rdy-count", &o.MaxRdyCount, 1, math.MaxInt32, 1)
	typed.Fit(w, "max-channel-consumers", &o.MaxChannelConsumers, 0, math.MaxInt32, 0)
	typed.Fit(w, "max-heartbeat-interval", &o.MaxHeartbeatInterval, ms, typed.Forever, defaults.MaxHeartbeatInterval)
	typed.Fit(w, "max-output-buffer-size", &o.MaxOutputBufferSize, 64, maxSize, defaults.MaxOutputBufferSize)
	typed.Fit(w, "max-output-buffer-timeout", &o.MaxOutputBufferTimeout, ms, typed.Forever, defaults.MaxOutputBufferTimeout)
	typed.Fit(w, "min-output-buffer-timeout", &o.MinOutputBufferTimeout, 0, time.Hour, 0)
	typed.Fit(w, "output-buffer-timeout", &o.OutputBufferTimeout, ms/10, time.Hour, ms/10)

	typed.Fit(w, "statsd-udp-packet-size", &o.StatsdUDPPacketSize, 64, maxDatagram, defaults.StatsdUDPPacketSize)
	typed.Fit(w, "statsd-interval", &o.StatsdInterval, 100*ms, day, 100*ms)
	typed.Fit(w, "e2e-processing-latency-window-time", &o.E2EWindow, 100*ms, typed.Forever, 100*ms)

	typed.FitHTTPTimeout(w, "http-client-connect-timeout", &o.HTTPConnectTimeout)
	typed.FitHTTPTimeout(w, "http-client-request-timeout", &o.HTTPRequestTimeout)
	clampBroadcastPort(w, "broadcast-tcp-port", &o.BroadcastTCPPort)
	clampBroadcastPort(w, "broadcast-http-port", &o.BroadcastHTTPPort)
}

func clampBroadcastPort(w *typed.Warnings, flag string, port *int) {
	if *port < 0 || *port > math.MaxUint16 {
		w.Addf("--%s=%d is not a port number; using the listening port", flag, *port)
		*port = 0
	}
}

func positive[T ~int | ~int64](flag string, value T) error {
	if value <= 0 {
		return fmt.Errorf("--%s must be greater than 0, not %v", flag, value)
	}
	return nil
}

func notNegative[T ~int | ~int64](flag string, value T) error {
	if value < 0 {
		return fmt.Errorf("--%s must be 0 or greater, not %v", flag, value)
	}
	return nil
}

func inRange[T ~int | ~int64](flag string, value, low, high T) error {
	if value < low || value > high {
		return fmt.Errorf("--%s must be from %v to %v, not %v", flag, low, high, value)
	}
	return nil
}
