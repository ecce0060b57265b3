package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/cli/suggest"
	"nsqraft/internal/cli/typed"
)

// serviceLink matches the variables that Kubernetes and Docker set for a service, whose name may
// start with the name of a daemon.
var serviceLink = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_\d+_.*)?|NAME|ENV_.*)$`)

// An environment is a set of variables.
type environment struct {
	names  []string // sorted
	lookup func(string) (string, bool)
}

// newEnvironment returns the variables that entries name, as NAME=value, with the values from lookup.
func newEnvironment(entries []string, lookup func(string) (string, bool)) environment {
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i], _, _ = strings.Cut(entry, "=")
	}
	return environment{sortedSet(names), lookup}
}

// misspelledVariables examines the variables that start with app and match no option. It
// returns an error if one is a single typing error away from an unset option that controls access,
// and a warning for each other that looks like a security setting. The test is stricter than that
// for keys, because other programs share the environment.
func misspelledVariables(app string, options []*option, env environment) (warnings []string, err error) {
	prefix := strings.ToUpper(app) + "_"
	for _, name := range env.names {
		spelling := strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		key, ours := strings.CutPrefix(spelling, prefix)
		known := slices.ContainsFunc(options, func(o *option) bool { return name == o.env || name == o.keyEnv })
		if text, _ := env.lookup(name); !ours || known || serviceLink.MatchString(spelling) || disables(text) {
			continue
		}
		flag := "-" + strings.ToLower(strings.ReplaceAll(key, "_", "-"))
		i := slices.IndexFunc(options, func(o *option) bool {
			return controlsAccess("-"+o.flag) && (mistyped(spelling, o.env) || mistyped(spelling, o.keyEnv))
		})
		switch {
		case i >= 0 && options[i].source == FromDefault && !options[i].flagged.IsValid():
			return nil, fmt.Errorf("unknown environment variable %s looks like the security setting %s, which would be ignored; "+
				"rename or unset the variable", name, options[i].env)
		case i >= 0 || controlsAccess(flag):
			warnings = append(warnings, fmt.Sprintf("ignoring unknown environment variable %s, which looks like a security setting", name))
		}
	}
	return warnings, nil
}

// disables reports whether the value of a variable is empty or false, and so asks for no protection.
func disables(text string) bool {
	text = typed.Unquote(typed.Trim(text))
	return text == "" || text == "0" || strings.EqualFold(text, "false")
}

// mistyped reports whether two names differ by at most one typing error, apart from underscores.
func mistyped(a, b string) bool {
	return suggest.Typo(strings.ReplaceAll(a, "_", ""), strings.ReplaceAll(b, "_", ""))
}
