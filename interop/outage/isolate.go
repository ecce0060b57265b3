package outage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"nsqraft/interop/host"
)

// scenarioVariable passes the Scenario, as JSON, to the child process.
const scenarioVariable = "NSQ_OUTAGE_SCENARIO"

// Run runs s on a new cluster, in a copy of this program that must call RunIfChild. The working
// directory must be the interop module. A message that is acknowledged but not delivered is an error.
func Run(s Scenario) (Result, error) {
	if s.Fault != HangDisk {
		return runIsolated(s)
	}
	release, err := createVolumes(s)
	if err != nil {
		return Result{}, err
	}
	result, err := runIsolated(s)
	return result, errors.Join(err, release())
}

func runIsolated(s Scenario) (Result, error) {
	self, err := os.Executable()
	if err != nil {
		return Result{}, err
	}
	encoded, err := json.Marshal(s)
	if err != nil {
		return Result{}, err
	}
	var stderr bytes.Buffer
	cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", self)
	cmd.Env = append(os.Environ(), scenarioVariable+"="+string(encoded))
	cmd.Stderr, cmd.SysProcAttr = &stderr, host.DieWithParent()
	out, err := cmd.Output()
	if err != nil {
		return Result{}, fmt.Errorf("%v: %w: %s", s, err, &stderr)
	}
	var result Result
	err = json.Unmarshal(out, &result)
	return result, err
}

// RunIfChild runs the scenario and exits if Run started this process. Otherwise it does nothing.
func RunIfChild() {
	encoded := os.Getenv(scenarioVariable)
	if encoded == "" {
		return
	}
	if err := runChild(encoded); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0) // the kernel kills the other processes of the PID namespace
}

func runChild(encoded string) error {
	if os.Getpid() != 1 {
		return fmt.Errorf("%s is set outside a private namespace; unset it", scenarioVariable)
	}
	var s Scenario
	if err := json.Unmarshal([]byte(encoded), &s); err != nil {
		return fmt.Errorf("read %s: %w", scenarioVariable, err)
	}
	c := &cluster{Scenario: s}
	result, err := c.run()
	if err != nil {
		return fmt.Errorf("%w\n%s", err, c.logs())
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// Available returns an error if this machine lacks a requirement of Run.
func Available() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("creating namespaces requires root: %w", os.ErrPermission)
	}
	for _, program := range []string{"haproxy", "unshare", "nsenter", "mount", "ip", "iptables", "mkfs.ext4", "fsfreeze"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	return nil
}
