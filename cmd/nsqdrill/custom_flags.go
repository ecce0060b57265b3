package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"nsqraft/internal/drill"
	"nsqraft/internal/drill/env"
)

// registerCustom adds the flags of the drill custom.
func (t *runFlags) registerCustom(f *pflag.FlagSet) {
	f.DurationVar(&t.custom.Duration, "fault-duration", 10*time.Second, "time between the begin and end commands of the drill custom")
	f.StringSliceVar(&t.custom.Targets, "fault-target", []string{"leader"},
		"node that the drill custom affects: leader, follower, members (all), nsqd (a random one) or a node's name (repeatable)")
}

// warnOfPlaceholders prints a warning for each likely misspelt placeholder in the commands of flag.
func (t *runFlags) warnOfPlaceholders(flag string, commands map[env.Kind]string) {
	for _, kind := range slices.Sorted(maps.Keys(commands)) {
		for _, warning := range env.PlaceholderWarnings(kind, commands[kind]) {
			t.place.say(fmt.Sprintf("warning: %s=%s: %s", flag, kind, warning))
		}
	}
}

// readCustom validates the flags of the drill custom, and sets t.opts.Custom if it is selected.
func (t *runFlags) readCustom(f *pflag.FlagSet) error {
	begin, err := commands("--exec-begin", t.place.begin)
	if err != nil {
		return err
	}
	end, err := commands("--exec-end", t.place.end)
	if err != nil {
		return err
	}
	t.warnOfPlaceholders("--exec-begin", begin)
	t.warnOfPlaceholders("--exec-end", end)

	c := &t.custom
	c.Begin, c.End = begin[env.Custom], end[env.Custom]
	selected := slices.Contains(t.opts.Drills, drill.Custom.Name)
	switch {
	case !selected && (c.Begin != "" || c.End != "" || f.Changed("fault-duration") || f.Changed("fault-target")):
		return errors.New("--fault-duration, --fault-target and commands of the kind custom require the drill custom; " +
			"add its name: nsqdrill run custom")
	case !selected:
		return nil
	case len(t.opts.Drills) > 1:
		return errors.New("custom must be the only drill, because its run has no availability bounds; use --times to repeat it")
	case c.Begin == "" || c.End == "":
		return errors.New("the drill custom requires --exec-begin='custom=COMMAND' and --exec-end='custom=COMMAND'")
	case f.Changed("duration"):
		return errors.New("--duration applies to --profile=long; use --fault-duration for the drill custom")
	case c.Duration < 0:
		return fmt.Errorf("--fault-duration=%s: must not be negative", c.Duration)
	case len(c.Targets) == 0:
		return errors.New("--fault-target must not be empty")
	}
	t.opts.Custom = c
	return c.Check(t.place.local())
}
