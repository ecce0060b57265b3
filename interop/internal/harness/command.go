package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/host"
)

// RunToExit runs a command and returns its combined stdout and stderr and its exit status. It fails
// the test if the command does not exit within StartTimeout.
func RunToExit(t testing.TB, bin string, args ...string) (out []byte, exit int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), StartTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.SysProcAttr = host.DieWithParent()
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil || cmd.ProcessState == nil {
		t.Fatalf("%s %q has not exited after %v: %v\n%s", bin, args, StartTimeout, err, out)
	}
	return out, cmd.ProcessState.ExitCode()
}

// WriteFile writes content to a file in a new temporary directory and returns its path.
func WriteFile(t testing.TB, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// NSQCtl runs nsqctl against the nsqlookupds at the given HTTP addresses and returns its exit
// status and output. It skips the test with -against=stock.
func NSQCtl(t testing.TB, lookupds []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	if *Against != "ours" {
		t.Skip("upstream NSQ has no nsqctl")
	}
	cmd := exec.Command(NSQRaftBin("nsqctl"), args...)
	cmd.Env = append(os.Environ(), "NSQ_LOOKUPD_HTTP_ADDRESSES="+strings.Join(lookupds, ","))
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); errors.As(err, &exit) {
		code = exit.ExitCode()
	} else if err != nil {
		t.Fatal(err)
	}
	return code, out.String(), errs.String()
}

// WantSafe fails the test unless an nsqdrill run with the given output and exit status reached a
// verdict and violated no invariant. It ignores faults/healed, which depends on timing and is
// unreliable while other tests load the machine.
func WantSafe(t *testing.T, output string, code int) {
	t.Helper()
	var violated []string
	for _, claim := range regexp.MustCompile(`(?m)^ *violated +([a-z][\w-]*/\S+)`).FindAllStringSubmatch(output, -1) {
		if claim[1] != "faults/healed" {
			violated = append(violated, claim[1])
		}
	}
	busy := code == 3 && strings.Contains(output, "Inconclusive because the machine was busy")
	if len(violated) > 0 || code < 0 || (code > 2 && !busy) || !strings.Contains(output, "holds  ") {
		t.Errorf("nsqdrill exited with %d and violated %q, want a verdict without violated invariants:\n%s", code, violated, output)
	}
}

// ToolTimeout limits an operation of a utility. It is long because the machine may be busy.
const ToolTimeout = time.Minute

// A Tool is a running utility whose stdout is captured separately from its log.
type Tool struct {
	*Process
	out string // path of the file that receives stdout
}

// StartTool starts the utility app. which is "stock" or "ours". stdin may be nil.
func StartTool(t testing.TB, which, app string, stdin io.Reader, args ...string) *Tool {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close() // the child has its own copy
	u := &Tool{NewProcess(t, which+"'s "+app, UtilityBin(which, app), args...), out.Name()}
	u.In, u.Out = stdin, out
	u.MustStart()
	return u
}

// Stdout returns everything that the tool has written to stdout so far.
func (u *Tool) Stdout() string {
	u.T.Helper()
	text, err := os.ReadFile(u.out)
	if err != nil {
		u.T.Fatal(err)
	}
	return string(text)
}

// Prints returns a check that stdout is want.
func (u *Tool) Prints(want string) func() error {
	return func() error {
		if got := u.Stdout(); got != want {
			return fmt.Errorf("%s printed %q, want %q", u.Name, got, want)
		}
		return nil
	}
}
