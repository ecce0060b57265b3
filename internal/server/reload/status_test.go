package reload

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"nsqraft/internal/api/cluster"
)

func TestStatusListsEachFileUntilItsReloadSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Status
		start := time.Now().Unix()
		reload := func(errs ...error) { s.Reload(func() error { return errors.Join(errs...) }) }
		want := func(files ...cluster.UnappliedFile) {
			t.Helper()
			if got := s.Unapplied(); !slices.Equal(got, files) {
				t.Errorf("got %+v, want %+v", got, files)
			}
		}
		missing := fmt.Errorf("load: %w", Failed("cert", &fs.PathError{Op: "open", Path: "key", Err: fs.ErrNotExist}))
		key := cluster.UnappliedFile{File: "key", Reason: cluster.FileUnreadable, Cause: "load: open key: file does not exist", Since: start}
		reload(missing, missing)
		want(key)

		time.Sleep(time.Minute)
		reload(errors.Join(missing, nil), Unsafe("users", "open a port"))
		s.ConfigReloaded("config", errors.New("wrong"))
		config := cluster.UnappliedFile{File: "config", Reason: cluster.FileInvalid, Cause: "wrong", Since: start + 60}
		want(key, cluster.UnappliedFile{File: "users", Reason: cluster.FileUnsafe, Cause: "users would open a port, which requires a restart", Since: start + 60}, config)

		reload()
		want(config)
		if s.Failing() {
			t.Error("Failing is true although only the configuration file is invalid")
		}
		s.ConfigReloaded("config", nil)
		want()
	})
}

func TestCausesHaveNoSecretsAndAreValidText(t *testing.T) {
	for _, err := range []error{
		fmt.Errorf("read: %w", InvalidTOML(3, errors.New(`found "hunter"`))),
		errors.New("invalid address https://user:hunter@host"),
		errors.New("x\xff" + strings.Repeat("é", maxCause)),
	} {
		var s Status
		s.ConfigReloaded("file\xff", err)
		if f := s.Unapplied()[0]; strings.Contains(f.Cause, "hunter") || !utf8.ValidString(f.File+f.Cause) || len(f.Cause) > maxCause {
			t.Errorf("%v is reported as %+v", err, f)
		}
	}
}
