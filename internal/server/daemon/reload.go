package daemon

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/config"
	"nsqraft/internal/server/logline"
	"nsqraft/internal/server/reload"
)

// A configReloader reads the configuration again on SIGHUP. Only the log level takes effect.
type configReloader struct {
	load    func() (Options, config.Remarks, error)
	file    string        // --config; "" if there is none
	running config.Values // as loaded at startup, before Options.Check has adjusted them
	log     hclog.Logger

	unapplied error // the result of the latest reload
}

// reload reloads the configuration and the files of s. An error in one does not affect the other.
func (c *configReloader) reload(s Server) error {
	restart, err := c.apply()
	c.unapplied = err
	if len(restart) > 0 {
		c.unapplied = &reload.Error{File: c.file, Reason: cluster.FileNeedsRestart,
			Err: fmt.Errorf("%s has changed %s since the daemon started", c.file, strings.Join(restart, ", "))}
		c.log.Warn("changed settings take effect only after a restart", "file", c.file, "keys", strings.Join(restart, ","))
	}
	c.report(s)
	if err := errors.Join(err, s.Reload()); err != nil {
		return err
	}
	c.log.Info("reloaded", "log_level", logline.Level(c.log.GetLevel()).String())
	return nil
}

// report passes the result of the latest reload to s.
func (c *configReloader) report(s Server) {
	if c.file != "" {
		s.ConfigReloaded(c.file, c.unapplied)
	}
}

// apply sets the log level, and returns the keys of the other changed options. It changes nothing if
// the configuration would prevent a start.
func (c *configReloader) apply() (restart []string, err error) {
	opts, remarks, err := c.load()
	if err != nil {
		return nil, err
	}
	values := config.ValuesOf(opts)
	if _, err := opts.Check(); err != nil {
		return nil, fmt.Errorf("check the configuration: %w", err)
	}
	remarks.Log(c.log)
	c.log.SetLevel(hclog.Level(opts.Common().LogLevel))
	if c.file == "" { // flags and variables cannot change
		return nil, nil
	}
	return values.Changed(c.running, "log_level"), nil
}
