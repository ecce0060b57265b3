package policy

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestEveryFieldHasARow(t *testing.T) {
	fields := 0
	for field := range reflect.TypeFor[Policy]().Fields() {
		if field.Type == reflect.TypeFor[Selector]() {
			continue
		}
		fields++
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		s := SettingNamed(strings.ReplaceAll(key, "_", "-"))
		if s == nil {
			t.Errorf("Policy.%s has no row in Settings", field.Name)
			continue
		}

		var p Policy
		if err := s.Parse(&p, s.Example); err != nil || reflect.ValueOf(p).FieldByIndex(field.Index).IsZero() {
			t.Errorf("the example of %s does not set Policy.%s: %v", s.Name, field.Name, err)
		}
	}
	if fields != len(Settings) {
		t.Errorf("Policy has %d settings, but Settings has %d rows", fields, len(Settings))
	}
}

// An older version takes every key that it does not know for a setting in use.
func TestUnsetSettingsAreOmittedFromJSON(t *testing.T) {
	if got, err := json.Marshal(Policy{}); string(got) != `{"topic":""}` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestRowsAreComplete(t *testing.T) {
	for _, s := range Settings {
		t.Run(s.Name, func(t *testing.T) {
			if s.Help == "" || s.Label == "" || (s.Kind() != Switch && !slices.Contains(Groups, s.Group)) {
				t.Error("the row lacks its help, its label or a group of Groups")
			}
			if s.Kind() == OneOf && !slices.Contains(s.Values(), s.Default) {
				t.Error("no choice is the default, so the form cannot leave the setting unset")
			}

			var p, parsed, copied Policy
			if err := s.Parse(&p, s.Example); err != nil {
				t.Fatal(err)
			}
			if err := s.value.check(s, &p); err != nil {
				t.Error(err)
			}
			if err := s.Parse(&parsed, s.Format(&p)); err != nil || parsed != p {
				t.Errorf("%q is parsed as %q, %v", s.Format(&p), s.Format(&parsed), err)
			}
			if p.HasHealthLimits() != s.IsHealthLimit() || p.Enforces() == s.IsHealthLimit() {
				t.Error("the group disagrees with HasHealthLimits or WithLimitsOf")
			}

			s.Copy(&copied, &p)
			s.Unset(&parsed)
			if copied != p || parsed != (Policy{}) {
				t.Errorf("Copy yields %q, and Unset leaves %q", Flags(&copied), Flags(&parsed))
			}
		})
	}
}

func TestSettingSpellings(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"max-depth", "1_000", "--max-depth=1000"},
		{"max-depth", "010", "--max-depth=10"},
		{"max-depth", "0x10", "--max-depth=16"},
		{"max-depth", " +7\r\n", "--max-depth=7"},
		{"max-depth", "9223372036854775807", "--max-depth=9223372036854775807"},
		{"max-bytes", "1.5 gb", "--max-bytes=1500MB"},
		{"max-bytes", "1073741825", "--max-bytes=1073741825B"},
		{"max-age", " 1d12h ", "--max-age=36h"},
		{"dead-letter-topic", " none ", "--dead-letter-topic=none"},
		{"loss-limit", "0", "--loss-limit=0"},
		{"loss-limit", "50 % ", "--loss-limit=50"},
		{"exempt", "true", "--exempt"},
		{"exempt", "false", ""},
	} {
		var p Policy
		if err := SettingNamed(tt.name).Parse(&p, tt.text); err != nil || Flags(&p) != tt.want {
			t.Errorf("%s=%q: got %q, %v; want %q", tt.name, tt.text, Flags(&p), err, tt.want)
		}
	}
}

func TestRefusedTextsLeaveThePolicyUnchanged(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"max-depth", "0", " must be at least 1"},
		{"max-depth", "1,000", " must be a positive whole number"},
		{"max-depth", "9223372036854775808", " 9223372036854775808 is out of range"},
		{"max-bytes", "0", `: size "0" is less than one byte`},
		{"max-age", "-1h", " must be a positive duration"},
		{"max-age", "60", `: "60" is not a duration`},
		{"overflow", " ", " is empty"},
		{"loss-limit", "-1", " must be a whole percentage"},
		{"exempt", "maybe", " must be true or false"},
	} {
		var p Policy
		s := SettingNamed(tt.name)
		s.Parse(&p, s.Example)
		before := p
		if err := s.Parse(&p, tt.text); !strings.HasPrefix(fmt.Sprint(err), tt.name+tt.want) || p != before {
			t.Errorf("%s=%q: got %q, %v; want the error %q", tt.name, tt.text, Flags(&p), err, tt.name+tt.want)
		}
	}
}
