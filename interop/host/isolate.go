package host

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
)

// An Isolated runs a function in a copy of this program that has private network, mount and PID
// namespaces. It requires Linux and root. All processes that the function starts end with the copy.
type Isolated[In, Out any] struct {
	Variable string // the environment variable that passes In, as JSON; unique in the program
	Func     func(In) (Out, error)
}

// Run starts the copy, which must call RunIfChild, and returns the result of Func.
func (i Isolated[In, Out]) Run(in In) (out Out, err error) {
	self, err := os.Executable()
	if err != nil {
		return out, err
	}
	encoded, err := json.Marshal(in)
	if err != nil {
		return out, err
	}

	var stderr bytes.Buffer
	cmd := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", self)
	cmd.Env = append(os.Environ(), i.Variable+"="+string(encoded))
	cmd.Stderr, cmd.SysProcAttr = &stderr, DieWithParent()
	result, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%w: %s", err, &stderr)
	}
	err = json.Unmarshal(result, &out)
	return out, err
}

// RunIfChild calls Func and exits if Run started this process. Otherwise it does nothing.
func (i Isolated[In, Out]) RunIfChild() {
	encoded := os.Getenv(i.Variable)
	if encoded == "" {
		return
	}
	if err := i.runChild(encoded); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0) // the kernel kills the other processes of the PID namespace
}

func (i Isolated[In, Out]) runChild(encoded string) error {
	if os.Getpid() != 1 {
		return fmt.Errorf("%s is set outside a private namespace; unset it", i.Variable)
	}
	var in In
	if err := json.Unmarshal([]byte(encoded), &in); err != nil {
		return fmt.Errorf("read %s: %w", i.Variable, err)
	}
	out, err := i.Func(in)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(out)
}
