package main

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/server/config"
)

// configProblems returns the result of nsqctl config check for a file whose name reveals no daemon.
func configProblems(t *testing.T, app, content string, env func(string) (string, bool)) []string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "x.toml")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	evaluated, err := (&configCommands{&console{env: env}}).readConfig(file, app)
	if err != nil {
		t.Fatal(err)
	}
	return evaluated.Problems
}

func reportsMissingUnit(problem string) bool { return strings.Contains(problem, "has no unit") }

// A new duration whose default is 0 fails here until it has a typical value in package config.
func TestConfigCheckReportsEveryDurationWithoutAUnit(t *testing.T) {
	for _, a := range apps {
		settings, _, _ := config.Describe(a.name, a.options(), "", noEnvironment)
		for field := range reflect.TypeOf(a.options()).Elem().Fields() {
			i := slices.IndexFunc(settings, func(s config.Setting) bool { return s.Flag == field.Tag.Get("flag") })
			if i < 0 || field.Type != reflect.TypeFor[time.Duration]() {
				continue
			}
			s := settings[i]
			env := func(name string) (string, bool) { return map[string]string{s.Env: "60000"}[name], name == s.Env }
			if got := configProblems(t, a.name, "", env); !slices.ContainsFunc(got, reportsMissingUnit) {
				t.Errorf("%s=60000: the problems are %q, want a missing unit", s.Env, got)
			}
			if d, _ := time.ParseDuration(s.Value); d > 0 && d < 100*time.Millisecond {
				continue // 1 millisecond is plausible
			}
			if got := configProblems(t, a.name, s.Key+" = 1", noEnvironment); !slices.ContainsFunc(got, reportsMissingUnit) {
				t.Errorf("%s: %s = 1: the problems are %q, want a missing unit", a.name, s.Key, got)
			}
		}
	}
}

func TestConfigCheckDetectsTheDaemonDespiteAMissingUnit(t *testing.T) {
	if got := configProblems(t, "", "msg_timeout = 300", noEnvironment); len(got) != 1 || !reportsMissingUnit(got[0]) {
		t.Errorf("the problems are %q, want only a missing unit", got)
	}
}

// A new size or percentage fails here until it has a rule in package config.
func TestEveryOptionAcceptsItsUnits(t *testing.T) {
	for _, a := range apps {
		settings, _, _ := config.Describe(a.name, a.options(), "", noEnvironment)
		for i, s := range settings {
			var text, want string
			switch _, err := time.ParseDuration(s.Value); {
			case strings.Contains(s.Usage, "in bytes"):
				text, want = "2KiB", "2048"
			case strings.Contains(s.Usage, "in percent"):
				text, want = "25%", "25"
			case err == nil && s.Value != "0":
				text, want = "2d", "48h0m0s"
			default:
				continue
			}
			env := func(name string) (string, bool) { return map[string]string{s.Env: text}[name], name == s.Env }
			if got, _, err := config.Describe(a.name, a.options(), "", env); err != nil || got[i].Value != want {
				t.Errorf("%s=%s gives %s, %v; want %s", s.Env, text, got[i].Value, err, want)
			}
		}
	}
}
