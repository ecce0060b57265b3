package daemon

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/config"
	"nsqraft/internal/server/logline"
)

func TestReloadAppliesTheLogLevelAndReportsTheRest(t *testing.T) {
	log, err := logline.New(logline.Options{Output: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	p := &Program{Name: "x", Defaults: func() Options { return &fakeOptions{LogLevel: logline.Level(hclog.Info)} }}
	file := filepath.Join(t.TempDir(), "x.cfg")
	noEnv := func(string) (string, bool) { return "", false }
	c := &configReloader{file: file, running: config.ValuesOf(p.Defaults()), log: log,
		load: func() (Options, config.Remarks, error) {
			return p.load([]string{"--config=" + file}, noEnv, io.Discard)
		}}
	const deleted = "deleted"
	s := new(fakeServer)
	for _, tt := range []struct {
		text   string
		bad    error // returned by the server's Reload
		level  hclog.Level
		reason cluster.UnappliedReason
		cause  string
	}{
		{text: `log_level = "debug"`, level: hclog.Debug},
		{text: `log_level = "error"`, bad: errors.New("bad certificate"), level: hclog.Error},
		{text: deleted, level: hclog.Error, reason: cluster.FileUnreadable, cause: "x.cfg"},
		{text: "\ntokn = hunter", level: hclog.Error, reason: cluster.FileInvalid, cause: "line 2 of"},
		{text: "size = -1", level: hclog.Error, reason: cluster.FileInvalid, cause: "--size must not be negative"},
		{text: "token = 'hunter'\nsize = 1\nlog_level = 'warn'", level: hclog.Warn, reason: cluster.FileNeedsRestart, cause: "has changed size, token since"},
		{text: "size = 0", level: hclog.Info},
	} {
		err := os.WriteFile(file, []byte(tt.text), 0o600)
		if tt.text == deleted {
			err = os.Remove(file)
		}
		if err != nil {
			t.Fatal(err)
		}
		s.reloadErr, s.reloads = tt.bad, 0
		err = c.reload(s)
		var got cluster.UnappliedFile
		if files := s.status.Unapplied(); len(files) > 0 {
			got = files[0]
		}
		if got.Reason != tt.reason || !strings.Contains(got.Cause, tt.cause) || strings.Contains(got.Cause, "hunter") {
			t.Errorf("%q is reported as %+v, want reason %q and %q", tt.text, got, tt.reason, tt.cause)
		}
		if fails := tt.bad != nil || (tt.reason != "" && tt.reason != cluster.FileNeedsRestart); fails != (err != nil) || log.GetLevel() != tt.level || s.reloads != 1 {
			t.Errorf("%q: error %v, level %v and %d reloads; want level %v and one reload", tt.text, err, log.GetLevel(), s.reloads, tt.level)
		}
	}
}
