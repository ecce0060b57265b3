package queue

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// A subscribedServer is an nsqd with topic t, and its nsqlookupd. Its tests run in simulate.
type subscribedServer struct {
	*testServer
	t       *testing.T
	lookupd *testLookupd
	dir     string
	markers int
}

func newSubscribedServer(t *testing.T) *subscribedServer {
	return &subscribedServer{t: t, lookupd: newMachine(t).startLookupd(), dir: t.TempDir()}
}

func (s *subscribedServer) restart() { s.restartLogging(hclog.NewNullLogger()) }

func (s *subscribedServer) restartLogging(log hclog.Logger) {
	if s.testServer != nil {
		s.Close()
	}
	o := options.Default()
	o.TCPAddress, o.HTTPAddress, o.HTTPSAddress, o.BroadcastAddress = "127.0.0.1:0", "127.0.0.1:0", "", "127.0.0.1"
	o.DataPath, o.LookupdTCPAddresses = s.dir, []string{s.lookupd.TCP}
	s.testServer = s.lookupd.machine.openNSQD(o, log)
}

func (s *subscribedServer) client() *http.Client { return s.lookupd.machine.client }

func (s *subscribedServer) post(addr, path, channel string) {
	s.t.Helper()
	resp, err := s.client().Post("http://"+addr+path+"?topic=t&channel="+channel, "", strings.NewReader("m"))
	if err != nil {
		s.t.Error(err)
		return
	}
	resp.Body.Close()
}

func (s *subscribedServer) inRegistry(path, channel string) { s.post(s.lookupd.HTTP, path, channel) }
func (s *subscribedServer) onNSQD(path, channel string)     { s.post(s.HTTPAddr().String(), path, channel) }

// want checks the channels, as "name=depth" with "!" for a pause, after the nsqd has applied
// all earlier changes of the registry.
func (s *subscribedServer) want(want string) {
	s.t.Helper()
	s.markers++
	marker := fmt.Sprint("zz", s.markers)
	s.inRegistry("/channel/create", marker)
	testkit.Eventually(s.t, "the nsqd follows the registry", func() bool { return s.FindTopic("t").FindChannel(marker) != nil })
	testkit.Eventually(s.t, "the channels are "+want, func() bool {
		var got []string
		for _, c := range s.Stats(stats.Filter{}).Topics[0].Channels {
			if c.Paused {
				c.Name += "!"
			}
			if !strings.HasPrefix(c.Name, "zz") {
				got = append(got, fmt.Sprint(c.Name, "=", c.Depth))
			}
		}
		return strings.Join(got, " ") == want
	})
}

func TestTopicFollowsTheRegistry(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		s.inRegistry("/channel/create", "a")
		s.restart()
		s.onNSQD("/pub", "")
		s.want("a=1")
		s.inRegistry("/channel/create", "b")
		s.inRegistry("/channel/pause", "b")
		s.inRegistry("/channel/pause", "a")
		s.want("a!=1 b!=0")
		s.inRegistry("/channel/unpause", "a")
		s.onNSQD("/pub", "")
		s.want("a=2 b!=1")

		s.onNSQD("/channel/delete", "a")
		s.onNSQD("/channel/unpause", "b")
		s.Close()
		s.inRegistry("/channel/create", "c")
		s.restart()
		s.want("b=1 c=0")

		s.inRegistry("/channel/delete", "a")
		s.inRegistry("/channel/create", "a")
		s.inRegistry("/channel/pause", "c")
		s.want("a=0 b=1 c!=0")

		s.lookupd.Close()
		s.lookupd.reopen()
		s.want("a=0 b=1 c!=0")
	})
}

func TestClusterWideDeleteRacesWithTheSubscription(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		s.restart()
		s.onNSQD("/topic/create", "")
		s.want("")
		var operators sync.WaitGroup
		for i := range 4 {
			operators.Go(func() {
				for j := range 25 {
					name := fmt.Sprint("c", i, "-", j)
					s.inRegistry("/channel/create", name)
					s.inRegistry("/channel/delete", name)
					s.onNSQD("/channel/delete", name)
				}
			})
		}
		operators.Wait()
		s.want("")
		s.restart()
		s.want("")
	})
}

func TestStoredSubscriptionKeepsDeletionsAndUnpauses(t *testing.T) {
	t.Parallel()
	for name, stored := range map[string]string{
		"older version": ``,
		"this version":  `,"subscription":{"deleted":["deleted"],"clusters":[{"id":"x","index":7,"paused":["a"],"fence":7}]}`,
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newSubscribedServer(t)
			file := filepath.Join(s.dir, "nsqd.dat")
			if err := os.WriteFile(file, []byte(`{"topics":[{"name":"t","channels":[{"name":"a"}]`+stored+`}]}`), 0o600); err != nil {
				t.Fatal(err)
			}
			s.inRegistry("/channel/create", "deleted")
			s.inRegistry("/channel/create", "a")
			s.inRegistry("/channel/pause", "a")
			s.restart()
			testkit.Eventually(t, "nsqd.dat records the deletion", func() bool {
				text, _ := os.ReadFile(file)
				return strings.Contains(string(text), `{"deleted":["deleted"]`)
			})
			s.want("a=0")
		})
	}
}
