package env

import (
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A switchProcess runs a packetSwitch in a separate process. In the main process, frames would
// wait behind other work, such as thousands of simulated clients, and members would lose
// contact without any injected fault. A real network does not wait for a CPU either, so the
// process gets a higher priority where permitted.
//
// The process is a re-execution of this program. It exits when this process exits, for any
// reason.
type switchProcess struct {
	ports []switchPort
	taps  []*os.File // one per port; closed by start
	cmd   *exec.Cmd

	mu      sync.Mutex
	control net.Conn // nil before start, and after close
	enc     *gob.Encoder
	dec     *gob.Decoder
	failed  error // first error; returned for all later requests
}

// A switchPort identifies the member on a port.
type switchPort struct {
	Name string
	MAC  net.HardwareAddr
}

// A switchOrder is a request to the switch process. If Set is true, the switch replaces its
// effects. It always replies with a switchAnswer that holds the counters of the path Of.
type switchOrder struct {
	Set     bool
	Effects map[path]effect
	Of      path
}

type switchAnswer struct{ Counts counts }

const (
	switchName     = "nsqdrill-switch"       // argv[0] that selects switch mode; also shown by ps
	switchPorts    = "NSQDRILL_SWITCH_PORTS" // environment variable with the ports as JSON
	switchControl  = 3                       // descriptor of the control socket; the ports follow
	switchAnswers  = 5 * time.Second         // timeout for a reply, and for exiting
	switchPriority = -10                     // nice value
)

func init() {
	if os.Args[0] != switchName {
		return
	}
	if err := runSwitch(os.Getenv(switchPorts)); err != nil {
		fmt.Fprintln(os.Stderr, switchName+":", err)
		os.Exit(4)
	}
	os.Exit(0)
}

// runSwitch is the main function of the switch process. described is the JSON list of ports. It
// returns when the control socket closes.
func runSwitch(described string) error {
	var ports []switchPort
	if err := json.Unmarshal([]byte(described), &ports); err != nil {
		return err
	}

	s := &packetSwitch{wake: make(chan struct{}, 1), routes: make(map[path]*route)}
	for i, p := range ports {
		fd := switchControl + 1 + i
		if err := unix.SetNonblock(fd, true); err != nil { // use the poller, so that a read does not block a thread
			return err
		}
		s.ports = append(s.ports, &port{p.Name, p.MAC, os.NewFile(uintptr(fd), p.Name)})
	}
	control := os.NewFile(switchControl, "orders")
	s.start()

	dec, enc := gob.NewDecoder(control), gob.NewEncoder(control)
	for {
		var o switchOrder
		if err := dec.Decode(&o); err == io.EOF {
			return nil // the parent closed the socket or exited
		} else if err != nil {
			return err
		}
		if o.Set {
			s.set(o.Effects)
		}
		if err := enc.Encode(switchAnswer{s.counts(o.Of)}); err != nil {
			return err
		}
	}
}

// connect adds a port and takes ownership of tap. It must be called before start.
func (s *switchProcess) connect(name string, mac net.HardwareAddr, tap *os.File) {
	s.ports = append(s.ports, switchPort{name, mac})
	s.taps = append(s.taps, tap)
}

// start starts the switch process. It does nothing if there are no ports.
func (s *switchProcess) start() error {
	if len(s.ports) == 0 {
		return nil
	}

	ports, err := json.Marshal(s.ports)
	if err != nil {
		return err
	}
	own, theirs, err := controlPair()
	if err != nil {
		return err
	}
	defer theirs.Close()

	s.cmd = exec.Command("/proc/self/exe")
	s.cmd.Args = []string{switchName}
	s.cmd.Env = []string{switchPorts + "=" + string(ports)}
	s.cmd.ExtraFiles = slices.Concat([]*os.File{theirs}, s.taps)
	s.cmd.Stderr = os.Stderr
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // do not receive the terminal's Ctrl-C
	if err := s.cmd.Start(); err != nil {
		own.Close()
		return err
	}
	s.control = own
	s.enc = gob.NewEncoder(own)
	s.dec = gob.NewDecoder(own)
	s.closeTaps()

	if _, err := s.ask(switchOrder{}); err != nil { // wait until it is forwarding
		return err
	}
	raisePriority(s.cmd.Process.Pid)
	return nil
}

// controlPair returns the two ends of a Unix socket pair.
func controlPair() (own net.Conn, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	ours := os.NewFile(uintptr(fds[0]), "orders")
	defer ours.Close()
	theirs = os.NewFile(uintptr(fds[1]), "orders")
	if own, err = net.FileConn(ours); err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return own, theirs, nil
}

// raisePriority raises the scheduling priority of all threads of a process. Without the privilege, it
// has no effect.
func raisePriority(pid int) {
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return
	}
	for _, t := range tasks {
		if tid, err := strconv.Atoi(t.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, tid, switchPriority)
		}
	}
}

// set replaces the effects for all later frames.
func (s *switchProcess) set(effects map[path]effect) error {
	if s.cmd == nil {
		return nil // there are no links
	}
	_, err := s.ask(switchOrder{Set: true, Effects: effects})
	return err
}

// counts returns the counters of p, or zeros if the switch does not respond.
func (s *switchProcess) counts(p path) counts {
	c, _ := s.ask(switchOrder{Of: p})
	return c
}

func (s *switchProcess) ask(o switchOrder) (counts, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.failed != nil:
		return counts{}, s.failed // a reply could belong to an earlier request
	case s.control == nil:
		return counts{}, errors.New("the packet switch is not running")
	}
	s.control.SetDeadline(time.Now().Add(switchAnswers))
	var a switchAnswer
	err := s.enc.Encode(o)
	if err == nil {
		err = s.dec.Decode(&a)
	}
	if err != nil {
		s.failed = fmt.Errorf("the packet switch does not respond: %w", err)
		return counts{}, s.failed
	}
	return a.Counts, nil
}

func (s *switchProcess) closeTaps() {
	for _, tap := range s.taps {
		tap.Close()
	}
	s.taps = nil
}

// close stops the switch process and waits for it. It may be called before start, and twice.
func (s *switchProcess) close() error {
	s.closeTaps()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.control == nil {
		return nil
	}
	s.control.Close()
	s.control = nil
	late := time.AfterFunc(switchAnswers, func() { s.cmd.Process.Kill() })
	defer late.Stop()
	if err := s.cmd.Wait(); err != nil {
		return fmt.Errorf("stop the packet switch: %w", err)
	}
	return nil
}
