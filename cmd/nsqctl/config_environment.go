package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/config"
	"nsqraft/internal/server/envfile"
)

// unitArgs holds the flags that the units in deploy/systemd pass to each daemon.
var unitArgs = map[string][]string{
	"nsqd":       {"--data-path=/var/lib/nsqd", "--drain-timeout=60s"},
	"nsqlookupd": {"--data-path=/var/lib/nsqlookupd"},
}

// daemonVariable matches a line that assigns a daemon's variable, and captures the daemon.
var daemonVariable = regexp.MustCompile(`(?m)^\s*(?:export\s+)?(NSQD|NSQLOOKUPD|NSQADMIN)_\w+\s*=`)

// environmentFileOf returns the daemon of the first variable in file. It returns "" if file is
// unreadable or not an environment file.
func environmentFileOf(file string) string {
	text, err := typed.ReadFile(file)
	match := daemonVariable.FindSubmatch(text)
	if err != nil || match == nil || slices.Contains([]string{".cfg", ".toml"}, filepath.Ext(file)) {
		return ""
	}
	return strings.ToLower(string(match[1]))
}

// readEnvironmentFile evaluates file as the unit of the daemon name would. If name is empty, the file
// name selects the daemon, or else detected. nsqctl's own variables have no effect, because a service
// does not inherit them.
func readEnvironmentFile(file, name, detected string) (*evaluatedConfig, error) {
	if name == "" && !slices.ContainsFunc(apps, func(a app) bool { return strings.Contains(filepath.Base(file), a.name) }) {
		name = detected
	}
	a, err := appOf(file, name)
	if err != nil {
		return nil, err
	}

	text, err := os.ReadFile(file) // not decoded, because systemd reads bytes
	if err != nil {
		return nil, err
	}
	variables, err := envfile.Parse(string(text))
	if err != nil {
		return nil, fmt.Errorf("systemd cannot read %s: %w", file, err)
	}

	opts := a.options()
	settings, problems := config.DescribeService(a.name, opts, unitArgs[a.name], variables)
	if len(problems) == 0 {
		if err := opts.Validate(); err != nil {
			problems = append(problems, err.Error())
		}
	}
	return &evaluatedConfig{
		File: file, App: a.name, Problems: append([]string{}, problems...), Settings: settings,
		hint: "nsqctl config show FILE -o wide lists the valid variables",
	}, nil
}
