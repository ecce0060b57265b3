package config

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/suggest"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/reload"
)

// loadFile sets options from the TOML file called name. It returns warnings for unknown keys
// and ignored values.
func loadFile(name string, options []*option) (warnings typed.Warnings, err error) {
	keys, err := readFile(name)
	if err != nil {
		return nil, err
	}
	byKey := make(map[string]*option)
	for _, o := range options {
		if o.key != "-" {
			byKey[o.key] = o
		}
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if o, ok := byKey[key]; ok {
			if err := o.setFromFile(&warnings, name, keys[key]); err != nil {
				return nil, err
			}
		}
	}
	if err := misspelledAccessKey(keys, nil, name, options); err != nil {
		return nil, err
	}
	return append(unknownKeys(keys, name, options), warnings...), nil
}

// setFromFile sets the option to its value in file. An invalid value with which upstream NSQ
// runs is a warning. That includes every value that a flag overrides.
func (o *option) setFromFile(w *typed.Warnings, file string, value any) error {
	if n, ok := value.(int64); ok && o.inverted {
		w.Addf("key %s in %s: reading %d as %t, as upstream NSQ does; write true or false", o.key, file, n, n == 0)
		value = n == 0
	}
	switch err := o.setTOML(value); {
	case err == nil:
		o.source = FromFile
		o.fileText = fmt.Sprint(value)
	case o.anyType || o.flagged.IsValid():
		w.Addf("%v; ignoring this key", keyError(o.key, file, err))
	default:
		return keyError(o.key, file, err)
	}
	return nil
}

func readFile(name string) (keys map[string]any, err error) {
	text, err := typed.ReadFile(name)
	if err == nil {
		_, err = toml.Decode(string(text), &keys)
	}
	if wrong, ok := errors.AsType[toml.ParseError](err); ok {
		if mask.Secret(wrong.LastKey) {
			wrong.Message = "a secret must be a quoted string, and its key must appear only once" // the message may repeat it
		}
		err = reload.InvalidTOML(wrong.Position.Line, wrong)
	}
	if err != nil {
		// Keep upstream NSQ's wording, which users and scripts search for.
		return nil, fmt.Errorf("failed to load config file %s - %w", name, err)
	}
	return keys, nil
}

func keyError(key, file string, err error) error {
	return fmt.Errorf("key %s in %s: %w", key, file, err)
}

// unknownKeys returns a warning for each key in the file called name that matches no option.
func unknownKeys(keys map[string]any, name string, options []*option) (warnings []string) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key == "-" || !slices.ContainsFunc(options, func(o *option) bool { return o.key == key }) {
			hint := suggestion(key, options)
			if _, table := keys[key].(map[string]any); table {
				hint = "; keys belong at the top of the file, not below a [table]"
			}
			warnings = append(warnings, fmt.Sprintf("unknown key %q in %s%s", key, name, hint))
		}
	}
	return warnings
}

// setTOML sets the option from a decoded TOML value. As in upstream NSQ, a string is accepted
// for any type, and an integer for a duration in milliseconds.
func (o *option) setTOML(value any) error {
	v := o.field
	switch value := value.(type) {
	case string:
		return o.setText(v, value)
	case bool:
		if boolean(v) {
			return setText(v, strconv.FormatBool(value))
		}
	case int64:
		if isText(v.Type()) || v.CanInt() || v.CanUint() || v.CanFloat() {
			return setText(v, fmt.Sprint(value))
		}
	case float64:
		if isText(v.Type()) || v.CanFloat() {
			return setText(v, fmt.Sprint(value))
		}
	case []any:
		if isText(v.Type()) {
			elements := make([]string, len(value))
			for i, element := range value {
				elements[i] = fmt.Sprint(element)
			}
			return setText(v, strings.Join(elements, ","))
		}
		if v.Type() == listType {
			list := []string{}
			for _, element := range value {
				s, ok := element.(string)
				if !ok {
					return fmt.Errorf("%v in the list is not a string", element)
				}
				list = append(list, o.elements(s)...)
			}
			v.Set(reflect.ValueOf(list))
			if len(value) > 0 {
				return o.checkFilled(v)
			}
			return nil
		}
	}
	return errors.New("expected " + wanted(v.Type()) + ", found " + mask.Option(o.flag, found(value)))
}

// wanted describes the TOML value that an option of type t requires, for error messages.
func wanted(t reflect.Type) string {
	switch {
	case isText(t), t.Kind() == reflect.String:
		return "a string"
	case t == durationType:
		return `a duration such as "60s"`
	case t == listType:
		return "a list of strings"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Float64:
		return "a number"
	default:
		return "an integer"
	}
}

// found describes a decoded TOML value, for error messages.
func found(value any) string {
	switch value.(type) {
	case bool, int64, float64:
		return fmt.Sprint(value)
	case []any:
		return "a list"
	case map[string]any, []map[string]any:
		return "a table"
	default:
		return "a date or time"
	}
}

// misspelledAccessKey returns an error if an unknown key in the file called name resembles an unset
// option that controls access. Ignoring the key would leave the daemon open. keys is the table at
// path, which is empty for the top level.
func misspelledAccessKey(keys map[string]any, path []string, name string, options []*option) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		full := append(slices.Clip(path), key)
		switch value := keys[key].(type) {
		case map[string]any:
			if err := misspelledAccessKey(value, full, name, options); err != nil {
				return err
			}
			continue
		case []any:
			if len(value) == 0 {
				continue
			}
		case string, bool:
			if value == "" || value == false { // asks for no protection
				continue
			}
		}
		for _, spelling := range []string{key, strings.Join(full, "_")} {
			o := nearest(spelling, options)
			if o == nil || !controlsAccess("-"+o.flag) {
				continue
			}
			alreadySet := o.source == FromFile || o.flagged.IsValid()
			spelledCorrectly := len(path) == 0 && o.key == key
			if alreadySet || spelledCorrectly {
				continue
			}
			return fmt.Errorf("unknown key %q in %s looks like the security setting %s, which would be ignored; "+
				"write %[3]s at the top level of the file, or remove the key", strings.Join(full, "."), name, o.key)
		}
	}
	return nil
}

// suggestion returns a "did you mean" suffix for an unknown key, or "" if no key is similar.
func suggestion(key string, options []*option) string {
	if o := nearest(key, options); o != nil {
		return fmt.Sprintf("; did you mean %s?", o.key)
	}
	return ""
}

// nearest returns the option whose key is most similar to key, or nil if none is similar. It also
// matches flag names, because some of upstream NSQ's keys differ from their flags.
func nearest(key string, options []*option) *option {
	underscored := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "-", "_")) }
	meant := make(map[string]*option) // by flag name and by key
	var names []string
	for _, o := range options {
		if o.key == "-" {
			continue
		}
		for _, name := range []string{o.key, o.flag} {
			names = append(names, underscored(name))
			meant[underscored(name)] = o
		}
	}
	return meant[suggest.Nearest(underscored(key), names)]
}
