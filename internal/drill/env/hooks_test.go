package env

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/escape"
	"nsqraft/internal/testing/nsqtest"
)

// Hooks inject faults into a cluster that another environment started, and undo them in Close.
func TestHooksInjectAndUndoFaults(t *testing.T) {
	t.Parallel()
	under := startProcesses(t, nil)
	dir := t.TempDir()
	var lookupds []string
	for _, n := range under.Nodes() {
		lookupds = append(lookupds, n.HTTP)
		must(t, os.WriteFile(filepath.Join(dir, n.Name+".pid"), []byte(strconv.Itoa(n.PID)), 0o600))
	}
	pid := "$(cat " + dir + "/{node}.pid)"
	e, err := OpenHooks(waitContext(t), HooksOptions{
		MinTimeout: nsqtest.Timeout,
		Dir:        dir, Lookupds: lookupds, NSQDs: []string{under.NSQDs()[0].HTTP},
		Begin: map[Kind]string{Pause: "kill -STOP " + pid, Delay: "false"},
		End:   map[Kind]string{Pause: "kill -CONT " + pid, Delay: "echo {http} >> " + dir + "/ended"},
	})
	manage(t, e, err)
	if n := e.Nodes()[2]; n.Name != "n3" || n.HTTP != lookupds[2] {
		t.Errorf("third member %+v, want n3 at %s", n, lookupds[2])
	}
	f := Fault{Kind: Pause, Targets: []string{"n1", "n3"}}
	begin(t, e, f)
	end(t, e, f)
	begin(t, e, f) // ended by Close

	if why := e.Missing(Kill); !strings.Contains(why, "no --exec-begin command") {
		t.Errorf("Missing(Kill) = %q, want \"no --exec-begin command\"", why)
	}
	if _, err := e.Begin(t.Context(), Fault{Kind: Kill, Targets: []string{"n1"}}); err == nil {
		t.Error("Begin succeeded without a command, want an error")
	}
	// A failed injection is undone.
	if _, err := e.Begin(t.Context(), Fault{Kind: Delay, Targets: []string{"n2"}, Amount: 1}); err == nil || !strings.Contains(err.Error(), "exit status 1") {
		t.Errorf("Begin with a failing command = %v, want \"exit status 1\"", err)
	}
	if ended, err := os.ReadFile(filepath.Join(dir, "ended")); string(ended) != lookupds[1]+"\n" {
		t.Errorf("the end command wrote %q, %v; want %q", ended, err, lookupds[1]+"\n")
	}
	must(t, e.Close())
	awaitHealthy(t, under)
}

// If a failed injection cannot be undone, Heal retries and reports the failure.
func TestHealRetriesFailedEndCommand(t *testing.T) {
	t.Parallel()
	under := startProcesses(t, func(o *ProcessesOptions) { o.Lookupds, o.NSQDs = 1, 0 })
	n := under.Nodes()[0]
	cured := filepath.Join(t.TempDir(), "cured")
	e, err := OpenHooks(waitContext(t), HooksOptions{
		MinTimeout: nsqtest.Timeout,
		Dir:        t.TempDir(),
		Lookupds:   []string{n.HTTP},
		Begin:      map[Kind]string{Delay: "false"}, End: map[Kind]string{Delay: "test -e " + cured},
	})
	must(t, err)
	if _, err := e.Begin(waitContext(t), Fault{Kind: Delay, Targets: []string{n.Name}, Amount: 1}); err == nil {
		t.Error("Begin succeeded with a failing command, want an error")
	}
	if err := e.Heal(waitContext(t)); err == nil {
		t.Error("Heal succeeded while the end command fails, want an error")
	}
	must(t, os.WriteFile(cured, nil, 0o600))
	must(t, e.Heal(waitContext(t)))
	must(t, e.Close())
}

// fakeNode returns the address of a daemon that answers each request with the JSON that body returns for that address.
func fakeNode(t *testing.T, body func(address string) string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, body(r.Host)) }))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func fixed(body string) func(string) string { return func(string) string { return body } }

func TestCommandsReceiveTheHostAndDaemonOfTheirTarget(t *testing.T) {
	dir := t.TempDir()
	command := "echo ${host}{fault-kind} {node-daemon} {node-host} {other-host} {fault-percent} {fault-ms} >>" + escape.Shell(dir+"/log")
	e, err := OpenHooks(waitContext(t), HooksOptions{
		MinTimeout: nsqtest.Timeout,
		Dir:        dir,
		Lookupds:   []string{fakeNode(t, fixed(`{"node_id":"nsqd9"}`))},
		NSQDs:      []string{fakeNode(t, fixed(`{}`))},
		Begin:      map[Kind]string{Reorder: command, Drain: command}, End: map[Kind]string{Reorder: "true", Drain: "true"},
	})
	must(t, err)
	for _, f := range []Fault{
		{Kind: Reorder, Targets: []string{"nsqd9"}, Percent: 25},
		{Kind: Drain, Targets: []string{"nsqd1"}, Amount: time.Second},
	} {
		_, err := e.Begin(waitContext(t), f)
		must(t, err)
	}
	must(t, e.Close())
	const want = "reorder nsqlookupd 127.0.0.1  25 0\ndrain nsqd 127.0.0.1  0 1000\n"
	if got, err := os.ReadFile(dir + "/log"); string(got) != want {
		t.Errorf("the commands wrote %q, %v; want %q", got, err, want)
	}

	s := subject{node: Node{HTTP: "https://[fd00::1]:4161/"}, other: Node{HTTP: "nsq2.example.com:4161"}}
	if got, want := s.fill("{node-host} {other-host}"), "'fd00::1' 'nsq2.example.com'"; got != want {
		t.Errorf("the hosts are %s, want %s", got, want)
	}
}

func TestEndCommandSurvivesTheSignalsOfATerminal(t *testing.T) {
	guard, err := newGuardian(t.TempDir())
	must(t, err)
	end, err := beginByCommand(waitContext(t), guard, "true", "kill -INT $$; kill -HUP $$")
	must(t, err)
	if err := end(waitContext(t)); err != nil {
		t.Errorf("the end command failed: %v", err)
	}
	must(t, guard.close())
}

func TestMemberReportsItsTCPPortUnlessItIsForwarded(t *testing.T) {
	for _, tt := range []struct{ name, given, reportedHTTP, reportedTCP, want string }{
		{"adjacent ports", "a:4161", "b:4161", "b:4160", "a:4160"},
		{"other ports", "https://a:8080", "b:8080", "b:9000", "a:9000"},
		{"IPv6", "[::1]:8080", "[::2]:8080", "[::2]:9000", "[::1]:9000"},
		{"forwarded ports", "a:14161", "b:4161", "b:4160", "a:14160"},
		{"upstream NSQ", "a:4161", "", "", "a:4160"},
	} {
		e := new(Hooks)
		must(t, e.add(&e.nodes, "n1", tt.given, credentials.Credentials{}))
		if got := locateMember(e.nodes[0], cluster.Member{HTTPAddress: tt.reportedHTTP, TCPAddress: tt.reportedTCP}).TCP; got != tt.want {
			t.Errorf("%s: the TCP address is %s, want %s", tt.name, got, tt.want)
		}
	}

	member := fakeNode(t, func(address string) string {
		return `{"node_id":"b","members":[{"id":"a"},{"id":"b","http_address":"` + address + `","tcp_address":"b:7"}]}`
	})
	e, err := OpenHooks(waitContext(t), HooksOptions{Dir: t.TempDir(), Lookupds: []string{member}, MinTimeout: nsqtest.Timeout})
	must(t, err)
	if got := e.Nodes()[0].TCP; got != "127.0.0.1:7" {
		t.Errorf("the TCP address is %s, want 127.0.0.1:7", got)
	}
	must(t, e.Close())
}

// A command that succeeds is not enough: a daemon must report the fault's effect.
func TestHooksVerifyAFaultByItsEffect(t *testing.T) {
	const healthy = `{"leader":"n2","members":[{"last_contact_ms":30}]}`
	for _, tt := range []struct {
		kind     Kind
		affected string
	}{
		{Split, `{"leader":""}`},
		{Deaf, `{"leader":""}`},
		{Mute, `{"leader":""}`},
		{Cut, `{"leader":"n2","members":[{"broken_links":[{"from":"n1","to":"n2"}]}]}`},
		{Loss, `{"leader":"n2","members":[{"last_contact_ms":230}]}`},
	} {
		t.Run(string(tt.kind), func(t *testing.T) {
			t.Parallel()
			seen := func(ctx context.Context, body string) bool {
				n := Node{Name: "n1", HTTP: fakeNode(t, fixed(body)), MinTimeout: nsqtest.Timeout}
				return (&Hooks{nodes: []Node{n}}).seen(ctx, Fault{Kind: tt.kind}, n)
			}
			if !seen(waitContext(t), tt.affected) {
				t.Errorf("the fault is not verified by %s", tt.affected)
			}
			briefly, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if seen(briefly, healthy) {
				t.Error("the fault is verified on a healthy daemon")
			}
		})
	}
}

func TestSafeName(t *testing.T) {
	for name, ok := range map[string]bool{"n1": true, "a.b-c_D9": true, "": false, "-oProxyCommand=x": false, "n 1": false, "n1;": false, ".n": false} {
		if safeName.MatchString(name) != ok {
			t.Errorf("safeName matches %q = %v, want %v", name, !ok, ok)
		}
	}
}

func TestOpenHooksRejectsInvalidOptions(t *testing.T) {
	closed := []string{nsqtest.FreeAddress(t)}
	for want, o := range map[string]HooksOptions{
		"requires the HTTP":         {},
		"no --exec-end command":     {Lookupds: closed, Begin: map[Kind]string{Kill: "x"}},
		"must not be inside quotes": {Lookupds: closed, Begin: map[Kind]string{Kill: `ssh h "kill {node}"`}, End: map[Kind]string{Kill: "x"}},
		"not closed":                {Lookupds: closed, Begin: map[Kind]string{Kill: "x"}, End: map[Kind]string{Kill: "'x"}},
		"get the node ID":           {Lookupds: closed},
	} {
		o.MinTimeout = nsqtest.Timeout
		if _, err := OpenHooks(waitContext(t), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

// Each placeholder expands to one shell word, whatever its value contains.
func TestPlaceholdersAreQuoted(t *testing.T) {
	s := subject{node: Node{Name: `n1'; rm -rf "$HOME" #`, HTTP: "h:1", TCP: "h:2"}, other: Node{Name: "n2"}}
	if got, want := s.fill("echo {node} {http} {tcp} {other}"), `echo 'n1'\''; rm -rf "$HOME" #' 'h:1' 'h:2' 'n2'`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	for command, ok := range map[string]bool{
		`kill {node}`: true, `a 'b' {node} "c"`: true, `a \" {node}`: true, `a\' {node}`: true,
		`a '{node}'`: false, `a "x {http}"`: false, `a '\' {node}`: true, `a "\" {node}"`: false, ``: false, `'`: false,
	} {
		if err := checkCommand(command); (err == nil) != ok {
			t.Errorf("checkCommand(%s) = %v, want valid = %v", command, err, ok)
		}
	}
}
