package check

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
)

// denyUnknownNames starts a DNS server that answers every query with NXDOMAIN, and returns the flags of
// docker run that select it. Docker forwards each name that no pod has, including the variants from the
// search path, so the pods would otherwise depend on the host's resolver. Without the permission to
// listen on port 53, it returns no flags.
func denyUnknownNames(t *testing.T, at netip.Addr) []string {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(at, 53)))
	if errors.Is(err, os.ErrPermission) {
		t.Logf("the pods use this host's resolver: %v", err)
		return nil
	} else if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() {
		const headerSize, response, recursionAvailable, nameError = 12, 0x80, 0x80, 3
		packet := make([]byte, 4096)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(packet)
			if err != nil {
				return
			}
			if n >= headerSize {
				packet[2], packet[3] = packet[2]|response, recursionAvailable|nameError
				conn.WriteToUDPAddrPort(packet[:n], from)
			}
		}
	})
	t.Cleanup(func() {
		conn.Close()
		served.Wait()
	})
	return []string{"--dns", at.String()}
}
