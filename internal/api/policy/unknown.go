package policy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// UnknownSettings returns the value of Document.Unknown for the JSON form of a Document. It is nil if this
// version knows all settings. The names are spelled like nsqctl's flags.
func UnknownSettings(document []byte) (unknown map[Selector][]string, err error) {
	var selectors struct{ Policies []Selector }
	var settings struct{ Policies []map[string]json.RawMessage }
	if err := cmp.Or(json.Unmarshal(document, &selectors), json.Unmarshal(document, &settings)); err != nil {
		return nil, fmt.Errorf("decode the policies: %w", err)
	}
	known := make(map[string]bool)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Policy]()) {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		known[key] = true
	}
	for i, selector := range selectors.Policies {
		for _, key := range slices.Sorted(maps.Keys(settings.Policies[i])) {
			if known[key] {
				continue
			}
			if unknown == nil {
				unknown = make(map[Selector][]string)
			}
			unknown[selector] = append(unknown[selector], strings.ReplaceAll(key, "_", "-"))
		}
	}
	return unknown, nil
}

// CheckKnown returns an error that wraps ErrInvalid if the selector's policy has unknown settings. A program
// that rewrote or copied that policy would remove them.
func (d *Document) CheckKnown(selector Selector) error {
	if names := d.Unknown[selector]; names != nil {
		return invalid("this change would lose the settings %q of policy %s, which are from a newer version; upgrade this program",
			names, selector)
	}
	return nil
}
