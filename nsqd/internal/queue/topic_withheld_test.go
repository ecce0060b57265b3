package queue

import (
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit"
)

// another starts a further nsqd with the same nsqlookupd.
func (s *subscribedServer) another() *subscribedServer {
	s.markers += 100
	other := &subscribedServer{t: s.t, lookupd: s.lookupd, dir: s.t.TempDir(), markers: s.markers * 100}
	other.restart()
	return other
}

// hasRegistration reports whether any nsqd has registered the channel of topic t.
func (s *subscribedServer) hasRegistration(channel string) bool {
	s.t.Helper()
	resp, err := s.client().Get("http://" + s.lookupd.HTTP + "/debug")
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return strings.Contains(string(body), `"channel:t:`+channel+`":[{`)
}

// wantRegistration checks hasRegistration after the registry has applied the earlier commands of this nsqd.
func (s *subscribedServer) wantRegistration(channel string, want bool) {
	s.t.Helper()
	s.markers++
	marker := "zz" + strconv.Itoa(s.markers)
	s.onNSQD("/channel/create", marker)
	testkit.Eventually(s.t, "the marker is registered", func() bool { return s.hasRegistration(marker) })
	if want {
		testkit.Eventually(s.t, channel+" is registered", func() bool { return s.hasRegistration(channel) })
	} else if s.hasRegistration(channel) {
		s.t.Fatalf("the deleted channel %s is registered", channel)
	}
}

// newServerWithChannel returns an nsqd that has registered the empty channel a.
func newServerWithChannel(t *testing.T) *subscribedServer {
	s := newSubscribedServer(t)
	s.restart()
	s.onNSQD("/topic/create", "")
	s.onNSQD("/channel/create", "a")
	s.wantRegistration("a", true)
	s.want("a=0")
	return s
}

// missDeletion restarts the nsqd, and deletes channel a from the registry while it is stopped.
func (s *subscribedServer) missDeletion() {
	s.Close()
	s.inRegistry("/channel/delete", "a")
	s.restart()
}

func TestInheritedChannelKeepsMessagesWithoutUndoingItsDeletion(t *testing.T) {
	t.Parallel()
	for name, inherit := range map[string]func(*subscribedServer) *subscribedServer{
		"from the registry": func(s *subscribedServer) *subscribedServer {
			s.onNSQD("/channel/delete", "a")
			s.wantRegistration("a", false)
			return s.another()
		},
		"from nsqd.dat": func(s *subscribedServer) *subscribedServer {
			s.missDeletion()
			return s
		},
		"from a replica": func(s *subscribedServer) *subscribedServer {
			s.Close()
			s.inRegistry("/channel/delete", "a")
			s = s.another()
			queues := &replicationQueues{env: s.env, topics: s.topics}
			if err := queues.Create([]replication.Queue{{Name: "t:a"}}); err != nil {
				s.t.Fatal(err)
			}
			return s
		},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := inherit(newServerWithChannel(t))
			s.publish(0, 3)
			s.want("a=3")
			s.wantRegistration("a", false)
			s.restart()
			s.want("a=3")
			s.wantRegistration("a", false)
			s.consume("a", 0, 3)
			s.wantRegistration("a", true)
		})
	}
}

func TestChannelThatStaysUnregisteredIsLoggedOnce(t *testing.T) {
	simulateEach(t, map[string]bool{"deleted": true, "not deleted": false}, func(t *testing.T, deleted bool) {
		want := map[bool]int{true: 1, false: 0}[deleted]
		s := newServerWithChannel(t)
		s.Close()
		if deleted {
			s.inRegistry("/channel/delete", "a")
		}

		var log testkit.LogBuffer
		s.restartLogging(hclog.New(&hclog.LoggerOptions{Output: &log}))
		s.want("a=0")
		s.want("a=0")
		s.wantRegistration("a", !deleted)

		lines := regexp.MustCompile(`TOPIC\(t\): .* stay unregistered.* channels=a\n`).FindAllString(log.String(), -1)
		if len(lines) != want {
			t.Errorf("%d lines name the channel, want %d:\n%s", len(lines), want, log.String())
		}
	})
}

func TestStoredChannelIsRegisteredAfterARestart(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*subscribedServer){
		"not deleted": (*subscribedServer).restart,
		"with messages": func(s *subscribedServer) {
			s.publish(0, 3)
			s.missDeletion()
		},
		"with messages in its topic": func(s *subscribedServer) {
			s.onNSQD("/topic/pause", "")
			s.publish(0, 3)
			s.missDeletion()
		},
		"declared again": func(s *subscribedServer) {
			s.missDeletion()
			s.want("a=0")
			s.inRegistry("/channel/create", "a")
		},
		"deleted only in the registry": func(s *subscribedServer) {
			s.inRegistry("/channel/delete", "a")
			s.want("a=0")
			s.restart()
		},
		"deleted earlier, and created again": func(s *subscribedServer) {
			s.inRegistry("/channel/delete", "a")
			s.onNSQD("/channel/delete", "a")
			s.onNSQD("/channel/create", "a")
			s.wantRegistration("a", true)
			s.want("a=0")
			s.restart()
		},
		"the registry has lost its data": func(s *subscribedServer) {
			s.Close()
			s.lookupd.Close()
			s.lookupd.reopen()
			s.restart()
		},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newServerWithChannel(t)
			restart(s)
			s.wantRegistration("a", true)
		})
	}
}

func TestMaxIdleDeletesAChannelThatMissedItsDeletion(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newServerWithChannel(t)
		resp, err := s.client().Post("http://"+s.lookupd.HTTP+"/policy/set", "", strings.NewReader(`{"topic":"t","channel":"a","max_idle":"1s"}`))
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("set the policy: %v, %v", resp, err)
		}
		resp.Body.Close()
		s.missDeletion()
		s.want("")
	})
}

// The stored text is a fixture: later versions must read it.
func TestStoredWithheldChannelsStayUnregistered(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		const stored = `{"topics":[{"name":"t","channels":[{"name":"a"},{"name":"b"},{"name":"c"}],
		"subscription":{"phase":"new","in_use":["a"],"withheld":["b"]}}]}`
		if err := os.WriteFile(filepath.Join(s.dir, "nsqd.dat"), []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		s.restart()
		s.want("a=0 b=0 c=0")
		s.wantRegistration("a", false)
		s.wantRegistration("b", false)
		s.wantRegistration("c", true)
	})
}

// An application that creates its channel before it subscribes must be able to drain a full disk.
func TestCreatingAStoredWithheldChannelNeedsNoWrite(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newServerWithChannel(t)
		s.missDeletion()
		s.wantRegistration("a", false)

		// No file can replace a directory. Persist ends the background write, which could otherwise create the file again.
		path := filepath.Join(s.dir, "nsqd.dat")
		if err := errors.Join(s.env.metadata.Persist(), os.Remove(path), os.Mkdir(path, 0o700)); err != nil {
			t.Fatal(err)
		}
		defer os.Remove(path)
		for _, tt := range []struct {
			channel string
			fails   bool
		}{{"a", false}, {"new", true}} {
			s.onNSQD("/channel/create", tt.channel)
			if err := s.FindTopic("t").AwaitCreation(tt.channel); (err != nil) != tt.fails {
				t.Errorf("creation of channel %s: got error %v, want a failure: %t", tt.channel, err, tt.fails)
			}
		}
	})
}

func TestDeletedChannelIsNotCopiedFromAnUpstreamNSQD(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newServerWithCopy(t)
		s.inRegistry("/channel/delete", "a")
		s.want("")

		const identity = `{"broadcast_address":"127.0.0.1","tcp_port":1,"http_port":1,"version":"1.3.0"}`
		upstream := s.machine.connect(s.lookupd.TCP)
		upstream.Write(binary.BigEndian.AppendUint32([]byte("  V1IDENTIFY\n"), uint32(len(identity))))
		io.WriteString(upstream, identity+"REGISTER t a\nREGISTER t b\n")
		s.want("b=100")

		other := s.another()
		other.publish(0, 3)
		other.want("a=3 b=3")
		other.wantRegistration("b", true)
		s.want("b=100")
		other.consume("a", 0, 3)
		testkit.Eventually(t, "a consumer makes the channel return", func() bool { return s.FindTopic("t").FindChannel("a") != nil })
	})
}
