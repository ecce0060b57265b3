package outage

import (
	"fmt"
	"net"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS resolves the names of the nsqds on the application's host, until the process exits.
func (c *cluster) serveDNS() error {
	addresses := make(map[string][4]byte)
	for i, m := range c.machines {
		addresses[m.queue+"."] = [4]byte{10, 0, 0, byte(i + 1)}
	}
	conn, err := net.ListenPacket("udp", "127.0.0.1:53")
	if err != nil {
		return err
	}

	go func() {
		query := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			if response, err := resolve(query[:n], addresses); err == nil {
				conn.WriteTo(response, from) // the client repeats an unanswered query
			}
		}
	}()
	return nil
}

// resolve returns the response to a DNS query.
func resolve(query []byte, addresses map[string][4]byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil {
		return nil, fmt.Errorf("parse a DNS query: %w", err)
	}
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	for _, q := range m.Questions {
		if address, found := addresses[q.Name.String()]; found && q.Type == dnsmessage.TypeA {
			header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: address}})
		}
	}
	return m.Pack()
}
