package clusterinfo

import (
	"errors"
	"fmt"
	"net"
	"testing"
)

// A daemon whose name does not resolve is reached at a fallback host, but only if the daemon there announces that
// name.
func TestUnresolvableDaemonIsReachedAtAFallbackHost(t *testing.T) {
	ask := func(c *Client, lookupd bool, address string) error {
		if lookupd {
			_, err := c.Cluster(t.Context(), address)
			return err
		}
		_, err := c.infoOf(t.Context(), address)
		return err
	}
	const nsqd = `{"version":"1.3.0","broadcast_address":"%s","tcp_port":4150,"http_port":%s}`
	const member = `{"node_id":"%s","members":[{"id":"n1","http_address":"lookup1.invalid:%s"},{"id":"n2","http_address":"lookup2.invalid:4161"}]}`
	for _, c := range []struct {
		what, path, answer, announces, name string
		hosts                               []string
		found                               bool
	}{
		{"nsqd", "/info", nsqd, "queue1.invalid", "queue1.invalid", []string{"127.0.0.1"}, true},
		{"nsqd, the second host", "/info", nsqd, "queue1.invalid", "queue1.invalid", []string{"::1", "127.0.0.1"}, true},
		{"another nsqd", "/info", nsqd, "queue2.invalid", "queue1.invalid", []string{"127.0.0.1"}, false},
		{"no host", "/info", nsqd, "queue1.invalid", "queue1.invalid", nil, false},
		{"the host itself", "/info", nsqd, "queue1.invalid", "queue1.invalid", []string{"127.0.0.1", "queue1.invalid"}, false},
		{"member", "/cluster", member, "n1", "lookup1.invalid", []string{"127.0.0.1"}, true},
		{"another member", "/cluster", member, "n2", "lookup1.invalid", []string{"127.0.0.1"}, false},
	} {
		t.Run(c.what, func(t *testing.T) {
			d := daemon{}
			_, port, _ := net.SplitHostPort(serve(t, d))
			d[c.path] = fmt.Sprintf(c.answer, c.announces, port)
			client := NewClient(Options{ConnectTimeout: testTimeout, RequestTimeout: testTimeout, Hosts: c.hosts})
			address := net.JoinHostPort(c.name, port)
			for range 2 {
				err := ask(client, c.path == "/cluster", address)
				if (c.found && err != nil) || (!c.found && !errors.As(err, new(*net.DNSError))) {
					t.Errorf("request to %s: got %v, want the fallback to be used: %t", address, err, c.found)
				}
			}
			if at := client.Asked(address); (at == "http://127.0.0.1:"+port) != c.found {
				t.Errorf("requests for %s go to %s, want the fallback to be used: %t", address, at, c.found)
			}
			if c.path != "/info" {
				return
			}
			want := c.name + ":4150"
			if c.found {
				want = "127.0.0.1:4150"
			}
			if got := client.Dialled(t.Context(), &Producer{BroadcastAddress: c.name, TCPPort: 4150, HTTPPort: portNumber(t, port)}); got != want {
				t.Errorf("consumers dial %s, want %s", got, want)
			}
		})
	}
}

func portNumber(t *testing.T, port string) int {
	t.Helper()
	n, err := net.LookupPort("tcp", port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
