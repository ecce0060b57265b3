package nsqtest_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
)

var aToB = nsqtest.Route{From: "a", To: "b"}

// passByte sends one byte, and returns the error of reading it within a second.
func passByte(from, to net.Conn) error {
	from.Write([]byte{1})
	to.SetReadDeadline(time.Now().Add(time.Second))
	_, err := to.Read(make([]byte, 1))
	return err
}

func TestRouteStaysCutUntilItsLastFaultEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nsqtest.NewNetwork()
		a, b := connect(t, n)
		for _, undo := range []func(){n.CutRoutes(aToB), n.CutRoutes(aToB)} {
			there, back := passByte(a, b), passByte(b, a)
			if !errors.Is(there, os.ErrDeadlineExceeded) || back != nil || !n.IsCut(aToB) {
				t.Errorf("the cut route returns %v and its reverse %v, want a timeout and nil", there, back)
			}
			undo()
		}
		if err := passByte(a, b); err != nil {
			t.Errorf("after the faults: %v", err)
		}
		n.Reset(aToB)
		if err := passByte(a, b); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after Reset: got %v, want a reset", err)
		}
	})
}

func TestSlowRouteWithJitterKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, random := nsqtest.NewNetwork(), seeded.Rand(t, 0, 0)
		a, b := connect(t, n)
		sent := seeded.Bytes(random, 200_000)
		n.Jitter(func() time.Duration { return time.Duration(random.Uint64() % uint64(time.Second)) })
		n.SlowRoutes(100_000, aToB)
		start := time.Now()
		a.Write(sent)
		a.Close()
		got, err := io.ReadAll(b)
		if d := time.Since(start); err != nil || !bytes.Equal(got, sent) || d <= 2*time.Second || d > 3*time.Second {
			t.Errorf("read %d bytes in %v with error %v, want the sent bytes in 2 to 3 s", len(got), d, err)
		}
	})
}

func TestExitLosesDataOnlyWithPowerOff(t *testing.T) {
	for _, tt := range []struct {
		powerOff bool
		want     string
		wantErr  error
	}{{false, "last", nil}, {true, "", syscall.ECONNRESET}} {
		n := nsqtest.NewNetwork()
		p := n.NewProcess("a")
		l, errListen := p.Listen("0.0.0.0:1")
		b, errDial := n.Dial(t.Context(), "b", "a:1")
		if err := errors.Join(errListen, errDial); err != nil {
			t.Fatal(err)
		}
		a, _ := l.Accept()
		undo := n.CutRoutes(aToB)
		io.WriteString(a, "last")
		p.Exit(tt.powerOff)
		undo()
		if got, err := io.ReadAll(b); string(got) != tt.want || !errors.Is(err, tt.wantErr) {
			t.Errorf("%+v: read %q with error %v", tt, got, err)
		}
		_, errListen = p.Listen(":1")
		_, errDial = p.Dial(t.Context(), "b:1")
		if !errors.Is(errListen, net.ErrClosed) || !errors.Is(errDial, net.ErrClosed) {
			t.Errorf("after Exit, Listen returns %v and Dial %v, want net.ErrClosed", errListen, errDial)
		}
	}
}
