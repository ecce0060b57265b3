package production

import (
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/dns/dnsmessage"
)

// A zone is the behaviour of a nameServer.
type zone struct {
	addresses map[string]string // IPv4 addresses by the first label of a name
	otherwise dnsmessage.RCode  // the response for other names
}

// A nameServer is the DNS server of the machine app1.
type nameServer struct {
	zone    atomic.Pointer[zone] // nil: queries get no response
	queries atomic.Int64
}

// startNameServer serves DNS until the test ends.
func (s *site) startNameServer() *nameServer {
	conn, err := net.ListenPacket("udp", "127.0.0.1:53")
	must(s.t, err)
	server := &nameServer{}
	var wg sync.WaitGroup
	wg.Go(func() {
		query := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			server.queries.Add(1)
			if response := server.zone.Load().respond(query[:n]); response != nil {
				conn.WriteTo(response, from)
			}
		}
	})
	s.t.Cleanup(func() {
		conn.Close()
		wg.Wait()
	})
	return server
}

// respond returns the response to query, or nil if there is none.
func (z *zone) respond(query []byte) []byte {
	var m dnsmessage.Message
	if z == nil || m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil

	q := m.Questions[0]
	label, _, _ := strings.Cut(q.Name.String(), ".")
	switch address, found := z.addresses[label]; {
	case !found:
		m.RCode = z.otherwise
	case q.Type == dnsmessage.TypeA:
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
		}}
	}
	response, _ := m.Pack() // nil after an error
	return response
}
