package env

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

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
		Dir: dir, Lookupds: lookupds, NSQDs: []string{under.NSQDs()[0].HTTP},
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
		Dir:      t.TempDir(),
		Lookupds: []string{n.HTTP},
		Begin:    map[Kind]string{Delay: "false"}, End: map[Kind]string{Delay: "test -e " + cured},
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
		if _, err := OpenHooks(waitContext(t), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

// Each placeholder expands to one shell word, whatever its value contains.
func TestPlaceholdersAreQuoted(t *testing.T) {
	n := Node{Name: `n1'; rm -rf "$HOME" #`, HTTP: "h:1", TCP: "h:2"}
	if got, want := fill("echo {node} {http} {tcp} {other}", n, "n2"), `echo 'n1'\''; rm -rf "$HOME" #' 'h:1' 'h:2' 'n2'`; got != want {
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
