package lookup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// fakeMembers are the nsqlookupds a to e on a simulated network, with the client of one nsqd. At first,
// a, b and c form one cluster, and d and e another.
type fakeMembers struct {
	t       *testing.T
	network *nsqtest.Network
	disk    *simdisk.Disk

	// The nsqd's settings for its next start.
	configured string
	change     func(*Config) // may be nil

	// The current nsqd process.
	client *Client
	log    *logBuffer
	kill   func() // ends its disk operations

	mu      sync.Mutex
	byHost  map[string]*fakeMember
	aliases map[string]string // the host behind the address of a load balancer
}

type fakeMember struct {
	cluster   string // "": standalone or upstream
	addresses []string
	state     string // up, down, frozen, pending or isolated

	conns    map[net.Conn]bool // true after IDENTIFY
	received map[string]int    // by command; "connect" counts connections
}

func newFakeMembers(t *testing.T, configured string, change func(*Config)) *fakeMembers {
	f := &fakeMembers{t: t, byHost: make(map[string]*fakeMember), aliases: map[string]string{"lb": "a"}}
	for host, cluster := range map[string]string{"a": "one", "b": "one", "c": "one", "d": "two", "e": "two"} {
		f.byHost[host] = &fakeMember{cluster, withPorts(host), "up", make(map[net.Conn]bool), make(map[string]int)}
	}

	f.configured, f.change = configured, change
	f.network = nsqtest.NewNetwork()
	f.disk = simdisk.New(simdisk.Config{Size: 1 << 22, BlockSize: 512, Rand: seeded.Rand(t, 1, 2)})
	var servers sync.WaitGroup
	t.Cleanup(servers.Wait)
	for host := range strings.FieldsSeq("a b c d e lb") {
		ln := listenAs(t, f.network, host+":4160").ln
		t.Cleanup(func() { ln.Close() })
		servers.Go(func() {
			for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
				servers.Go(func() { f.serve(host, conn) })
			}
		})
	}

	f.start()
	time.Sleep(time.Second)
	return f
}

// start starts an nsqd process.
func (f *fakeMembers) start() {
	alive, kill := context.WithCancel(f.t.Context())
	f.kill = kill
	f.client, f.log = newTestLinks(f.t, f.network, many(3), withPorts(f.configured)...)
	config := &f.client.config
	config.Fallback, config.FS, config.DataPath = true, f.disk.Mount(alive), simdisk.Root
	if f.change != nil {
		f.change(config)
	}
	f.client.Open()
}

// stop ends the nsqd process.
func (f *fakeMembers) stop() {
	f.client.Close()
	f.client.Release()
	f.kill()
	synctest.Wait()
}

// stored returns the content of the hint file, or nil if there is none.
func (f *fakeMembers) stored() []byte {
	synctest.Wait()
	return f.disk.Contents()[hintFile]
}

var diskConditions = map[string]simdisk.Condition{
	"working": simdisk.Working, "hanging": simdisk.Hanging, "read-only": simdisk.ReadOnly, "unreadable": simdisk.Unreadable,
}

func withPorts(hosts string) (addresses []string) {
	for host := range strings.FieldsSeq(hosts) {
		addresses = append(addresses, host+":4160")
	}
	return addresses
}

func (f *fakeMembers) serve(host string, conn net.Conn) {
	defer conn.Close()
	f.mu.Lock()
	if behind := f.aliases[host]; behind != "" {
		host = behind
	}
	m := f.byHost[host]
	m.received["connect"]++
	m.conns[conn] = false
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(m.conns, conn)
	}()

	for r := bufio.NewReader(conn); ; {
		line, err := r.ReadString('\n')
		line = strings.TrimSpace(strings.TrimPrefix(line, magicV1))
		if line == "IDENTIFY" {
			_, err = wire.ReadBody(r, maxAnswer)
		}
		if err != nil {
			return
		}
		response, open := f.respond(host, conn, line)
		if !open || (response != "" && wire.WriteFrame(conn, []byte(response)) != nil) {
			return
		}
	}
}

func (f *fakeMembers) respond(host string, conn net.Conn, line string) (response string, open bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.byHost[host]
	if m.state == "down" || m.state == "frozen" {
		return "", m.state == "frozen"
	}
	name, _, _ := strings.Cut(line, " ")
	m.received[name]++
	response = "OK"
	if m.state == "pending" && name != "FALLBACK" {
		response = wire.Pending
	}

	switch {
	case name == "FALLBACK" && line != wire.FallbackCommand(m.cluster, host):
		response = "E_INVALID"
	case name == "IDENTIFY":
		m.conns[conn] = true
		response = `{"tcp_port":4160,"version":"1.3.0+raft","broadcast_address":"` + host + `","frequent_pings":true}`
	case name == "PING" && m.cluster != "":
		membership := wire.Membership{Cluster: m.cluster, Node: host, Members: make(memberAddresses), Isolated: m.state == "isolated"}
		for node, other := range f.byHost {
			if other.cluster == m.cluster {
				membership.Members[node] = other.addresses
			}
		}
		text, _ := json.Marshal(membership)
		response += " " + string(text)
	}
	return response, true
}

// hosts returns the sorted hosts for which is returns true, separated by spaces.
func (f *fakeMembers) hosts(is func(*fakeMember) bool) string {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(f.byHost)), func(h string) bool { return !is(f.byHost[h]) }), " ")
}

func (m *fakeMember) hasSession() bool {
	return m.state != "frozen" && slices.Contains(slices.Collect(maps.Values(m.conns)), true)
}

// run executes steps that are separated by semicolons:
//
//	DURATION HOST...        after that time, exactly these hosts have a session
//	got COMMAND HOST...     exactly these hosts have ever received the command
//	configure HOST...       SetAddresses
//	restart [HOST...]       restart the nsqd, optionally with other configured addresses
//	disk CONDITION          see diskConditions
//	file exists|missing     the state of the hint file
//	exit                    Close and Farewell
//	HOST STATE              see fakeMember.state
//	HOST joins [CLUSTER]    it restarts in that cluster, or as a standalone nsqlookupd
//	HOST advertises HOST...
//	lb HOST                 new connections to lb reach that host
func (f *fakeMembers) run(script string) {
	f.t.Helper()
	for step := range strings.SplitSeq(script, ";") {
		first, rest, _ := strings.Cut(strings.TrimSpace(step), " ")
		verb, args, _ := strings.Cut(rest, " ")
		switch d, err := time.ParseDuration(first); {
		case err == nil:
			time.Sleep(d)
			if got := f.hosts((*fakeMember).hasSession); got != rest {
				f.t.Fatalf("step %q: the nsqd is registered with %q", step, got)
			}
		case first == "got":
			if got := f.hosts(func(m *fakeMember) bool { return m.received[verb] > 0 }); got != args {
				f.t.Fatalf("step %q: the recipients are %q", step, got)
			}
		case first == "configure":
			f.client.SetAddresses(withPorts(rest))
		case first == "restart":
			f.stop()
			f.configured = cmp.Or(rest, f.configured)
			f.start()
		case first == "disk":
			f.disk.SetCondition(diskConditions[verb])
		case first == "file":
			if content := f.stored(); (content != nil) != (verb == "exists") {
				f.t.Fatalf("step %q: the content is %q", step, content)
			}
		case first == "exit":
			f.client.Close()
			f.client.Farewell()
		default:
			for _, conn := range f.changeMember(first, verb, args) {
				conn.Close()
			}
		}
	}
}

// changeMember returns the connections that the change breaks.
func (f *fakeMembers) changeMember(host, verb, args string) (broken []net.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.byHost[host]
	if m == nil {
		f.aliases[host] = verb
		return nil
	}
	if verb == "down" || verb == "joins" || m.state == "frozen" {
		broken = slices.Collect(maps.Keys(m.conns))
	}
	switch verb {
	case "advertises":
		m.addresses = withPorts(args)
	case "joins":
		m.cluster = args
	default:
		m.state = verb
	}
	return broken
}
