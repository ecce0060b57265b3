package config

import (
	"reflect"
	"testing"
)

func TestRepeatedJoinAddsAddresses(t *testing.T) {
	for want, flags := range map[string][]string{
		"a:1,b:1,c:1": {"a:1", "b:1,c:1"},
		"wait":        {"a:1", "wait"},
		"a:1":         {"wait", "a:1"},
		"":            {"a:1", ""},
	} {
		var options struct {
			Join string `flag:"join"`
		}
		o := optionsOf("app", reflect.ValueOf(&options).Elem())[0]
		for _, value := range flags {
			if err := o.Set(value); err != nil {
				t.Fatal(err)
			}
		}
		if got := o.flagged.String(); got != want {
			t.Errorf("%q: got %q, want %q", flags, got, want)
		}
	}
}
