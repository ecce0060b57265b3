package clusterinfo

import (
	"context"
	"errors"
	"net"
	"testing"
)

func TestMain(m *testing.M) {
	// Some tests need a name that does not resolve. They must not query the machine's name servers.
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("the tests have no name server")
	}}
	m.Run()
}
