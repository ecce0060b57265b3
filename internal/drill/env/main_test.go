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
	if dir := os.Getenv(killedDirEnv); dir != "" {
		runUntilKilled(dir)
	}
	goleak.VerifyTestMain(m)
}

// programs returns the directory of the binaries that the tests start.
func programs(t testing.TB) string { return nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqctl") }

// waitContext returns a context for one wait. It does not expire unless the cluster is broken.
func waitContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), nsqtest.Timeout)
	t.Cleanup(cancel)
	return ctx
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// awaitHealthy waits until e is ready. Unlike Started, it ignores processes that have exited.
func awaitHealthy(t testing.TB, e Env) {
	t.Helper()
	for ctx := waitContext(t); ; time.Sleep(readyPause) {
		err := ready(ctx, e)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("not ready: %v", err)
		}
	}
}

// manage waits until e is ready, and closes it when the test ends. It prints the logs if the test
// failed.
func manage[E Env](t testing.TB, e E, err error) E {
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
			t.Errorf("second Close = %v, want nil", err)
		}
	})
	awaitHealthy(t, e)
	return e
}

// begin injects a fault and requires that its effect is verified.
func begin(t testing.TB, e Env, f Fault) {
	t.Helper()
	begun := time.Now()
	verified, err := e.Begin(waitContext(t), f)
	must(t, err)
	if !verified {
		t.Errorf("%s: no effect was observed", f)
	}
	t.Logf("%s after %v", f, time.Since(begun).Round(time.Millisecond))
}

// end undoes a fault and waits until the cluster is healthy.
func end(t testing.TB, e Env, f Fault) {
	t.Helper()
	must(t, e.End(waitContext(t), f))
	begun := time.Now()
	awaitHealthy(t, e)
	t.Logf("recovered %v after %s", time.Since(begun).Round(time.Millisecond), f)
}
