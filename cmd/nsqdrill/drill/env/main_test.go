package env

import (
	"context"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/testing/nsqtest"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(killedFolder); dir != "" {
		beKilled(dir)
	}
	goleak.VerifyTestMain(m)
}

// programs returns the folder of those that are started here.
func programs(t testing.TB) string { return nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqctl") }

// limit only tells a slow machine from a broken cluster.
const limit = time.Minute

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	return ctx
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// well waits until all is, whoever has ended over what was done to it.
func well(t testing.TB, e Env) {
	t.Helper()
	for ctx := within(t); ; time.Sleep(readyPause) {
		err := ready(ctx, e)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("not ready: %v", err)
		}
	}
}

// watched is an environment that ends with the test, with its logs if that failed.
func watched[E Env](t testing.TB, e E, err error) E {
	t.Helper()
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range append(e.Nodes(), e.NSQDs()...) {
				if log, err := os.ReadFile(n.Log); err == nil {
					t.Logf("%s:\n%s", n.Name, log[max(0, len(log)-2000):])
				}
			}
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
		if err := e.Close(); err != nil {
			t.Errorf("closed again: %v", err)
		}
	})
	well(t, e)
	return e
}

// begin begins a fault, whose effect must be seen.
func begin(t testing.TB, e Env, f Fault) {
	t.Helper()
	begun := time.Now()
	verified, err := e.Begin(within(t), f)
	must(t, err)
	if !verified {
		t.Errorf("%s: its effect is not seen", f)
	}
	t.Logf("%s after %v", f, time.Since(begun).Round(time.Millisecond))
}

// end ends a fault and waits until all is well.
func end(t testing.TB, e Env, f Fault) {
	t.Helper()
	must(t, e.End(within(t), f))
	begun := time.Now()
	well(t, e)
	t.Logf("well again %v after %s", time.Since(begun).Round(time.Millisecond), f)
}
