package filewatch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/reload"
	"nsqraft/internal/testing/nsqtest"
)

func TestReloadsOnceAChangedFileIsStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := func(name string) string { return filepath.Join(t.TempDir(), name) }
		first, second, link, next := in("first"), in("second"), in("link"), in("next")
		must := func(errs ...error) {
			t.Helper()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
		}
		write := func(name, text string) error { return os.WriteFile(name, []byte(text), 0o600) }
		must(write(first, "a"), write(second, "b"), os.Symlink(first, link))

		w, log, loaded := New(new(reload.Status), link, ""), new(nsqtest.Output), make(chan string, 100)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go w.Run(ctx, hclog.New(&hclog.LoggerOptions{Output: log}), func() error {
			text, err := os.ReadFile(link)
			if err == nil {
				loaded <- string(text)
			}
			return err
		})
		time.Sleep(Interval / 2)
		want := func(what string, intervals time.Duration, want string) {
			t.Helper()
			time.Sleep(intervals * Interval)
			got := ""
			for len(loaded) > 0 {
				got += <-loaded
			}
			if got != want {
				t.Errorf("%s: loaded %q, want %q", what, got, want)
			}
		}
		want("unchanged", 5, "")
		must(os.Symlink(second, next), os.Rename(next, link))
		want("link swapped", 2, "b")
		must(write(second, "half"))
		want("being written", 1, "")
		must(write(second, "complete"))
		want("written", 5, "complete")
		must(os.Remove(second))
		want("removed", 5, "")
		must(write(second, "back"))
		want("restored", 5, "back")
		if n := strings.Count(log.String(), "cannot reload"); n != 1 {
			t.Errorf("the failure was logged %d times, want once:\n%s", n, log)
		}
	})
}

// A signal's reload can fail for a reason that the files' state does not show.
func TestRepeatsAFailedReloadOfASignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var status reload.Status
		w := New(&status, filepath.Join(t.TempDir(), "file"))
		go w.Run(t.Context(), hclog.NewNullLogger(), func() error { return status.Reload(func() error { return nil }) })
		status.Reload(func() error { return errors.New("too many open files") })
		time.Sleep(2 * Interval)
		if status.Failing() {
			t.Error("the failure is still reported")
		}
	})
}
