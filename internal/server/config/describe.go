package config

import (
	"errors"
	"reflect"
	"slices"

	"nsqraft/internal/cli/typed"
)

// A Source is the origin of an option's value.
type Source string

const (
	FromDefault     Source = "default"
	FromFile        Source = "file"
	FromEnvironment Source = "environment"
	FromFlag        Source = "flag"
)

// A Setting is one option with the value that Load would give it.
type Setting struct {
	Flag   string `json:"flag"`
	Key    string `json:"key"` // key in the configuration file; empty if there is none
	Env    string `json:"env"`
	Value  string `json:"value"` // in flag syntax; lists are comma-separated
	Source Source `json:"source"`
	Usage  string `json:"usage"`
}

// Describe fills opts as Load would for the program app with the single flag --config=file,
// and returns the options in field order. file may be empty. Warnings and errors are those of
// Load, except that Describe continues after an invalid value: it joins all such errors and
// returns the settings without those values.
func Describe(app string, opts any, file string, env func(string) (string, bool)) (settings []Setting, warnings []string, err error) {
	return describe(opts, optionsOf(app, reflect.ValueOf(opts).Elem()), file, env)
}

// describe implements Describe for the options of opts, which may have values from flags.
func describe(
	opts any, options []*option, file string, env func(string) (string, bool),
) (settings []Setting, warnings []string, err error) {
	var keys map[string]any
	if file != "" {
		if keys, err = readFile(file); err != nil {
			return nil, nil, err
		}
	}
	var errs []error
	var tolerated typed.Warnings
	for _, o := range options {
		if value, ok := keys[o.key]; ok && o.key != "-" {
			if err := o.setFromFile(&tolerated, file, value); err != nil {
				errs = append(errs, err)
			}
		}
		if _, err := overlay([]*option{o}, env); err != nil {
			errs = append(errs, err)
		}
	}
	if observer, ok := opts.(defaultObserver); ok {
		noteDefaults(observer, options)
	}
	for _, o := range options {
		s := Setting{Flag: o.flag, Key: o.key, Env: o.env, Value: o.String(), Source: o.source, Usage: o.usage}
		if s.Key == "-" {
			s.Key = ""
		}
		if o.flagged.IsValid() {
			s.Source = FromFlag
		}
		settings = append(settings, s)
	}
	return settings, slices.Concat(unknownKeys(keys, file, options), tolerated, unitWarnings(options, file, env)), errors.Join(errs...)
}

// CountUnknownKeys returns the number of keys in file that are not options of the struct that opts
// points to. It fails if the file cannot be read or parsed.
func CountUnknownKeys(opts any, file string) (int, error) {
	keys, err := readFile(file)
	return len(unknownKeys(keys, file, optionsOf("", reflect.ValueOf(opts).Elem()))), err
}

// Keys returns the configuration file keys of the struct that opts points to, in field order.
func Keys(opts any) []string {
	var keys []string
	for _, o := range optionsOf("", reflect.ValueOf(opts).Elem()) {
		if o.key != "-" {
			keys = append(keys, o.key)
		}
	}
	return slices.Clip(keys)
}
