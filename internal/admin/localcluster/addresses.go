package localcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"nsqraft/internal/admin/ports"
)

// addresses are the addresses of one process. A field is empty if the process has no such
// listener.
type addresses struct {
	TCP  string `json:"tcp,omitempty"`
	HTTP string `json:"http,omitempty"`
	Raft string `json:"raft,omitempty"` // address of the proxy
}

// layoutFile is the file in the cluster's directory that maps process names to addresses. They
// must persist, because members identify each other by their Raft addresses.
const layoutFile = "addresses.json"

// step is the port offset between consecutive processes of the same role.
const step = 100

// usual returns the default addresses of a process: the standard NSQ ports for number 1, and
// step higher for each further process of the role.
func usual(role Role, number int) addresses {
	at := func(port int) string { return loopback(port + (number-1)*step) }
	switch role {
	case Lookupd:
		return addresses{TCP: at(4160), HTTP: at(4161), Raft: at(4162)}
	case NSQD:
		return addresses{TCP: at(4150), HTTP: at(4151)}
	default:
		return addresses{HTTP: at(4171)}
	}
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// claims allocates distinct addresses. It listens on each until release, so that no other
// process is assigned the port meanwhile.
type claims struct {
	held  []net.Listener
	kept  map[string]bool // addresses of the previous run, reserved for their owners
	until time.Time       // deadline for kept addresses to become free
}

func newClaims(before map[string]addresses) *claims {
	c := &claims{kept: make(map[string]bool), until: time.Now().Add(releaseTimeout)}
	for _, a := range before {
		c.kept[a.TCP], c.kept[a.HTTP], c.kept[a.Raft] = true, true, true
	}
	return c
}

// take claims addr. An error usually means that the address is in use.
func (c *claims) take(addr string) error {
	until := time.Time{}
	if c.kept[addr] {
		until = c.until
	}
	l, err := listen(addr, until)
	if err == nil {
		c.held = append(c.held, l)
	}
	return err
}

// free claims any free address.
func (c *claims) free() (addr string, err error) {
	for range 100 { // another process may take the port first, but not every time
		if addr, err = ports.Free(); err != nil {
			return "", err
		}
		if c.kept[addr] {
			continue
		}
		if err = c.take(addr); err == nil {
			return addr, nil
		}
	}
	return "", fmt.Errorf("find a free port: %w", err)
}

func (c *claims) release() {
	for _, l := range c.held {
		l.Close()
	}
	c.held = nil
}

// releaseTimeout is how long to wait for an exiting process to release an address.
const releaseTimeout = time.Second

// listen calls net.Listen, retrying until the deadline. An exiting process may still hold the
// address. So may a newly forked child, which keeps its parent's closed sockets open until it
// calls exec.
func listen(addr string, until time.Time) (net.Listener, error) {
	for {
		l, err := net.Listen("tcp", addr)
		if err == nil || time.Now().After(until) {
			return l, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// place sets the TCP and HTTP addresses of p. It tries the previous address, or the wanted one
// if there is none, and falls back to a free port. moved has a message for each address that
// was in use.
func (c *claims) place(p *Process, before addresses, wanted addresses) (moved []string, err error) {
	for _, slot := range []struct {
		at             *string
		before, wanted string
		what           string
	}{
		{&p.TCP, before.TCP, wanted.TCP, "TCP"},
		{&p.HTTP, before.HTTP, wanted.HTTP, "HTTP"},
	} {
		first := slot.before
		if first == "" {
			first = slot.wanted
		}
		if first != "" && c.take(first) == nil {
			*slot.at = first
			continue
		}

		if *slot.at, err = c.free(); err != nil {
			return nil, err
		}
		if first != "" {
			moved = append(moved, fmt.Sprintf("%s is in use: %s listens for %s on %s instead", first, p.Name, slot.what, *slot.at))
		}
	}
	return moved, nil
}

// placeRaft sets the address at which the other members reach p. A previous address must be
// free, because the members identify p by it.
func (c *claims) placeRaft(p *Process, before, wanted string) error {
	if before != "" {
		if c.take(before) != nil {
			return fmt.Errorf("%s is in use, but the existing cluster data requires it as the Raft address of %s; "+
				"stop the process that listens there, or use another data directory", before, p.Name)
		}
		p.Raft = before
		return nil
	}
	if wanted != "" && c.take(wanted) == nil {
		p.Raft = wanted
		return nil
	}
	var err error
	p.Raft, err = c.free()
	return err
}

// readLayout returns the addresses of the previous cluster in dir, or nil if there was none.
func readLayout(dir string) (map[string]addresses, error) {
	body, err := os.ReadFile(filepath.Join(dir, layoutFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	layout := make(map[string]addresses)
	if err := json.Unmarshal(body, &layout); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, layoutFile), err)
	}
	return layout, nil
}

func writeLayout(dir string, processes []*Process) error {
	layout := make(map[string]addresses)
	for _, p := range processes {
		layout[p.Name] = addresses{p.TCP, p.HTTP, p.Raft}
	}
	body, err := json.MarshalIndent(layout, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, layoutFile), append(body, '\n'), 0o644)
}
