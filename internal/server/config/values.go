package config

import (
	"maps"
	"reflect"
	"slices"
)

// Values holds the options that a file can set, by key. It includes secrets.
type Values map[string]string

// ValuesOf returns the current values of the struct that opts points to.
func ValuesOf(opts any) Values {
	values := make(Values)
	for _, o := range optionsOf("", reflect.ValueOf(opts).Elem()) {
		if o.key != "-" {
			values[o.key] = o.String()
		}
	}
	return values
}

// Changed returns the sorted keys whose values differ from those in before, other than except.
func (v Values) Changed(before Values, except string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(key string) bool { return key == except || v[key] == before[key] })
}
