package config

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestDurationWithoutAUnitCausesAWarning(t *testing.T) {
	const variable = "NSQLOOKUPD_TOMBSTONE_LIFETIME"
	flag := func(value string) []string { return []string{"--tombstone-lifetime=" + value} }
	for name, tt := range map[string]struct {
		run    run
		want   time.Duration
		origin string // of the warning; empty for none
	}{
		"flag":                {run{args: flag("300")}, 300 * time.Millisecond, "flag --tombstone-lifetime: 300"},
		"plausible flag":      {run{args: flag(" 45000 ")}, 45 * time.Second, "flag --tombstone-lifetime: 45000"},
		"variable":            {run{env: map[string]string{variable: "45000"}}, 45 * time.Second, "environment variable " + variable + ": 45000"},
		"short integer":       {run{file: "tombstone_lifetime = 45"}, 45 * time.Millisecond, "key tombstone_lifetime in PATH: 45"},
		"short string":        {run{file: `tombstone_lifetime = "749"`}, 749 * time.Millisecond, "key tombstone_lifetime in PATH: 749"},
		"strict":              {run{args: []string{"--strict-config"}, file: "tombstone_lifetime = 45"}, 45 * time.Millisecond, "key tombstone_lifetime in PATH: 45"},
		"plausible integer":   {run{file: "tombstone_lifetime = 750"}, 750 * time.Millisecond, ""},
		"flag with a unit":    {run{args: flag("1ms")}, time.Millisecond, ""},
		"key with a unit":     {run{file: `tombstone_lifetime = "1ms"`}, time.Millisecond, ""},
		"zero flag":           {run{args: flag("0")}, 0, ""},
		"zero key":            {run{file: "tombstone_lifetime = 0"}, 0, ""},
		"overridden key":      {run{env: map[string]string{variable: "1s"}, file: "tombstone_lifetime = 45"}, time.Second, ""},
		"overridden variable": {run{args: flag("1s"), env: map[string]string{variable: "45"}}, time.Second, ""},
		"other type":          {run{args: []string{"--node-id=3"}}, 45 * time.Second, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, warnings, path, err := tt.run.load(t, io.Discard)
			if err != nil || got.Lifetime != tt.want {
				t.Fatalf("got %v and error %v, want %v", got.Lifetime, err, tt.want)
			}
			if tt.origin == "" {
				if len(warnings) > 0 {
					t.Errorf("got the warnings %q, want none", warnings)
				}
				return
			}
			want := strings.Replace(tt.origin, "PATH", path, 1) + " has no unit"
			if len(warnings) != 1 || !strings.HasPrefix(warnings[0], want) {
				t.Errorf("got the warnings %q, want one that starts with %q", warnings, want)
			}
		})
	}
}
