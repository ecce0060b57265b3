package outage

import (
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"nsqraft/internal/admin/hostops"
)

const (
	maxFrame   = 64 << 10 // bytes
	maxDelayed = 8 << 10  // frames in one direction of a link; the kernel drops further ones
)

// connectZones gives each zone a bridge, and joins each pair of zones with a link that has the scenario's
// round trip. The application reaches every zone without a delay.
//
// A bridge forwards nothing between its isolated ports, so the links form no loop and no shortcut.
func (c *cluster) connectZones() error {
	for i, zone := range zones {
		err := shell(`zone=$1
			ip link add zone-$zone up type bridge
			ip link add site-$zone type veth peer name $zone-site
			ip link set site-$zone master site
			ip link set $zone-site master zone-$zone
			for port in site-$zone $zone-site; do
				ip link set $port type bridge_slave isolated on
				ip link set $port up
			done`, zone)
		if err != nil {
			return err
		}
		for _, other := range zones[:i] {
			if err := linkZones(zone, other, c.RoundTrip); err != nil {
				return err
			}
		}
	}

	for i, m := range c.machines {
		if err := shell(`ip link set "to$1" master "zone-$2"`, fmt.Sprint(i+1), m.zone); err != nil {
			return err
		}
	}
	return nil
}

// linkZones forwards frames between two zones until the process exits. It works without the kernel's netem.
func linkZones(a, b string, roundTrip time.Duration) error {
	portA, err := openPort(a, b)
	if err != nil {
		return err
	}
	portB, err := openPort(b, a)
	if err != nil {
		return err
	}
	go forwardDelayed(portA, portB, roundTrip/2)
	go forwardDelayed(portB, portA, roundTrip/2)
	return nil
}

// openPort adds the port to a zone's bridge that leads to another zone.
func openPort(zone, other string) (*os.File, error) {
	name := zone + "-" + other
	tap, err := hostops.OpenTap(name)
	if err != nil {
		return nil, err
	}
	return tap, shell(`ip link set "$1" master "zone-$2" txqueuelen "$3"
		ip link set "$1" type bridge_slave isolated on
		ip link set "$1" up`, name, zone, fmt.Sprint(maxDelayed))
}

// forwardDelayed writes each frame of src to dst after the delay, in order. It returns when a read has
// failed and all earlier frames are written.
func forwardDelayed(dst io.Writer, src io.Reader, delay time.Duration) {
	type frame struct {
		due   time.Time
		bytes []byte
	}
	frames := make(chan frame, maxDelayed)
	go func() {
		defer close(frames)
		buffer := make([]byte, maxFrame)
		for {
			n, err := src.Read(buffer)
			if err != nil {
				return
			}
			frames <- frame{time.Now().Add(delay), slices.Clone(buffer[:n])}
		}
	}()

	for f := range frames {
		time.Sleep(time.Until(f.due))
		dst.Write(f.bytes) // a failed write is a lost frame
	}
}
