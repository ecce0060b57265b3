package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/cli/mask"
	"nsqraft/internal/server/config"
	"nsqraft/lookupd"
	"nsqraft/nsqadmin"
	"nsqraft/nsqd"
)

// An app is a daemon with a configuration file.
type app struct {
	name    string
	does    string
	options func() options
}

// options are the options of a daemon: a pointer to a struct of package config, filled
// with the defaults.
type options interface{ Validate() error }

// apps are the daemons that have a configuration file. No name may contain another, because
// appOf searches for them in the file name.
var apps = []app{
	{"nsqlookupd", "Tell consumers which nsqds have a topic", func() options { return lookupd.DefaultOptions() }},
	{"nsqadmin", "Serve the web interface of an NSQ cluster", func() options { return nsqadmin.DefaultOptions() }},
	{"nsqd", "Receive, queue and deliver messages", func() options { return nsqd.DefaultOptions() }},
}

func appNames() string {
	var names []string
	for _, a := range apps {
		names = append(names, a.name)
	}
	return strings.Join(names, ", ")
}

// configCommands implements the subcommands of nsqctl config, which contact no daemon.
type configCommands struct{ console *console }

func newConfigCommand(cc *configCommands) *cobra.Command {
	name := ""
	secrets := false
	check := &cobra.Command{
		Use: "check FILE", Short: "Validate a daemon's configuration file",
		Example: examples("nsqctl config check /etc/nsq/nsqd.cfg", "nsqctl config check /etc/default/nsqd"),
		Long: "Validates the keys and values of a configuration file, and their combination\n" +
			"with the environment variables. Unknown keys are errors here, although the\n" +
			"daemons only warn about them. Exits with code 1 if there is a problem.\n\n" +
			"FILE may also be the environment file of a systemd unit. It is read with\n" +
			"systemd's rules, together with the configuration file that it names.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error { return cc.checkConfig(args[0], name) },
	}

	show := &cobra.Command{
		Use: "show FILE", Short: "Show the effective value and the source of each option",
		Example: examples("nsqctl config show /etc/nsq/nsqd.cfg", "nsqctl config show lookup.cfg --app=nsqlookupd -o wide"),
		Long: "Shows the value that each option has with this configuration file, and the\n" +
			"source of that value. Values that look like passwords or tokens are shown as ***\n" +
			"unless --show-secrets is set.",
		Args: exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cc.console.show(cmd.Context(), func(context.Context) (*render.Page, error) {
				return cc.configPage(args[0], name, secrets)
			})
		},
	}

	for _, cmd := range []*cobra.Command{check, show} {
		cmd.Flags().StringVar(&name, "app", "",
			"the `daemon` that the file is for: "+appNames()+" (default: detected from the file's name or keys)")
	}
	show.Flags().BoolVar(&secrets, "show-secrets", false, "show passwords and tokens unmasked")

	example := &cobra.Command{
		Use: "example DAEMON", Short: "Print a configuration file with all options and their defaults commented out",
		Example: examples("nsqctl config example nsqd > nsqd.cfg"),
		Args:    exactly("DAEMON"), ValidArgs: strings.Split(appNames(), ", "),
		RunE: func(_ *cobra.Command, args []string) error { return cc.exampleConfig(args[0]) },
	}

	return group("config", "Validate, inspect and generate configuration files", check, show, example)
}

// exampleConfig prints a configuration file for the daemon name, with every option commented
// out.
func (cc *configCommands) exampleConfig(name string) error {
	i := slices.IndexFunc(apps, func(a app) bool { return a.name == name })
	if i < 0 {
		return usageError("", "DAEMON must be one of %s, not %q", appNames(), name)
	}
	fmt.Fprintf(cc.console.stdout, "# Options of %s. Flags and environment variables override this file.\n", name)
	for _, s := range apps[i].settings() {
		if s.Key == "" {
			continue
		}
		value := s.Value
		if _, err := strconv.ParseFloat(value, 64); err != nil && value != "true" && value != "false" {
			value = strconv.Quote(value)
		}
		fmt.Fprintf(cc.console.stdout, "\n# %s\n#%s = %s\n", strings.ReplaceAll(s.Usage, "\n", "\n# "), s.Key, value)
	}
	return nil
}

// settings returns the daemon's options with their defaults. Host-dependent defaults are left
// empty; the usage text describes them.
func (a *app) settings() []config.Setting {
	settings, _, _ := config.Describe(a.name, a.options(), "", noEnvironment) // cannot fail without a file
	for i := range settings {
		if strings.Contains(settings[i].Usage, "(default: ") {
			settings[i].Value = ""
		}
	}
	return settings
}

// An evaluatedConfig is the result of evaluating a configuration file.
type evaluatedConfig struct {
	File     string           `json:"file"`
	App      string           `json:"app"`
	Problems []string         `json:"problems"`
	Settings []config.Setting `json:"settings"`

	hint string // how to list the valid names
}

// readConfig evaluates file for the daemon name. If name is empty, the daemon is detected.
func (cc *configCommands) readConfig(file, name string) (*evaluatedConfig, error) {
	// Reject pipes: the file is read more than once, and a pipe without a writer would block.
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return nil, usageError("", "%s is not a regular file", file)
	}
	if daemon := environmentFileOf(file); daemon != "" {
		return readEnvironmentFile(file, name, daemon)
	}

	a, err := appOf(file, name)
	if err != nil {
		return nil, err
	}
	opts := a.options()
	settings, warnings, err := config.Describe(a.name, opts, file, cc.console.env)
	if settings == nil {
		return nil, err
	}
	s := &evaluatedConfig{
		File: file, App: a.name, Problems: slices.Concat([]string{}, warnings), Settings: settings,
		hint: "nsqctl config show FILE lists the valid keys",
	}
	if err != nil {
		s.Problems = append(s.Problems, strings.Split(err.Error(), "\n")...)
	} else if err := opts.Validate(); err != nil {
		s.Problems = append(s.Problems, err.Error())
	}
	return s, nil
}

// appOf returns the daemon called name. If name is empty, it returns the daemon whose name is
// part of the file name, or else the one that recognizes the most keys in file.
func appOf(file, name string) (*app, error) {
	for i, a := range apps {
		if name == a.name || (name == "" && strings.Contains(filepath.Base(file), a.name)) {
			return &apps[i], nil
		}
	}
	if name != "" {
		return nil, usageError("", "--app must be one of %s, not %q", appNames(), name)
	}

	var best *app
	fewest := 0
	tie := false
	for i, a := range apps {
		n, err := config.CountUnknownKeys(a.options(), file)
		if err != nil {
			return nil, err
		}
		switch {
		case best == nil || n < fewest:
			best = &apps[i]
			fewest = n
			tie = false
		case n == fewest:
			tie = true
		}
	}

	if tie {
		return nil, usageError("add --app="+strings.ReplaceAll(appNames(), ", ", " or --app="),
			"cannot detect which daemon %s is for", file)
	}
	return best, nil
}

func noEnvironment(string) (string, bool) { return "", false }

// hideSecrets masks what looks like a password or a token.
func (c *evaluatedConfig) hideSecrets() {
	for i := range c.Settings {
		c.Settings[i].Value = mask.Option(c.Settings[i].Flag, c.Settings[i].Value)
	}
	for i := range c.Problems {
		c.Problems[i] = mask.Text(c.Problems[i])
	}
}

func (cc *configCommands) checkConfig(file, name string) error {
	s, err := cc.readConfig(file, name)
	if err != nil {
		return err
	}
	s.hideSecrets()

	set := 0
	for _, setting := range s.Settings {
		if setting.Source != config.FromDefault {
			set++
		}
	}

	pg := &render.Page{Value: s, Rows: s.Settings, Text: func(t *render.Writer) {
		for _, problem := range s.Problems {
			t.Line(render.Bad, "%s", problem)
		}
		if len(s.Problems) == 0 {
			t.Line(render.Good, "%s is valid for %s: %s, %s",
				file, s.App, format.Count(set, "option")+" set", format.Count(len(s.Settings)-set, "default"))
		}
	}}
	if err := cc.console.write(pg); err != nil {
		return err
	}

	if n := len(s.Problems); n > 0 {
		return &failure{exitFailed, fmt.Errorf("%s has %s for %s", file, format.Count(n, "problem"), s.App), s.hint}
	}
	return nil
}

var settingColumns = []render.Column[config.Setting]{
	{Name: "KEY", Cell: func(s config.Setting) render.Cell { return render.Cell{Text: format.OrDash(s.Key)} }},
	{Name: "VALUE", Cell: func(s config.Setting) render.Cell {
		if s.Value == "" {
			return render.Cell{Text: `""`, Tone: render.Faint}
		}
		return render.Cell{Text: s.Value}
	}},
	{Name: "SOURCE", Cell: func(s config.Setting) render.Cell {
		if s.Source == config.FromDefault {
			return render.Cell{Text: string(s.Source), Tone: render.Faint}
		}
		return render.Cell{Text: string(s.Source), Tone: render.Heading}
	}},
	{Name: "FLAG", Wide: true, Cell: func(s config.Setting) render.Cell { return render.Cell{Text: "--" + s.Flag} }},
	{Name: "VARIABLE", Wide: true, Cell: func(s config.Setting) render.Cell { return render.Cell{Text: s.Env} }},
	{Name: "MEANING", Wide: true, Cell: func(s config.Setting) render.Cell { return render.Cell{Text: s.Usage} }},
}

func (cc *configCommands) configPage(file, name string, secrets bool) (*render.Page, error) {
	s, err := cc.readConfig(file, name)
	if err != nil {
		return nil, err
	}
	if !secrets {
		s.hideSecrets()
	}
	pg := &render.Page{Value: s, Rows: s.Settings, Text: func(t *render.Writer) { render.Table(t, settingColumns, s.Settings) }}
	if len(s.Problems) > 0 {
		pg.Err = &failure{exitFailed, errors.New(strings.Join(s.Problems, "; ")), ""}
	}
	return pg, nil
}
