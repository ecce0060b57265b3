package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
)

// A filter selects JSON messages and their fields. If no field is configured, it passes every
// message unchanged.
type filter struct {
	field string          // --require-json-field; "": any object
	value string          // --require-json-value; "": any
	keep  command.Strings // --whitelist-json-field; empty: all

	// Set by compile: value as a number, if it is one.
	number   float64
	isNumber bool
}

// compile returns the filter ready for use.
func (f filter) compile() *filter {
	number, err := strconv.ParseFloat(f.value, 64)
	f.number, f.isNumber = number, err == nil
	return &f
}

// Errors of apply.
var (
	errNotWanted = errors.New("the required field is missing or has a different value") // the message is dropped
	errNoObject  = errors.New("not a JSON object")                                      // the message is dropped and logged
)

// apply returns the body to forward, or an error if the message must not be forwarded.
func (f *filter) apply(body []byte) (left []byte, err error) {
	if f.field == "" && len(f.keep) == 0 {
		return body, nil
	}
	var object map[string]json.RawMessage
	if err := json.Unmarshal(body, &object); err != nil {
		return nil, fmt.Errorf("%w: %w", errNoObject, err)
	}
	if f.field != "" {
		value, ok := object[f.field]
		if !ok || (f.value != "" && !f.matches(value)) {
			return nil, errNotWanted
		}
	}
	if len(f.keep) == 0 {
		return body, nil
	}
	kept := make(map[string]any, len(f.keep))
	for _, named := range f.keep {
		for _, field := range append(typed.List(named), named) { // a name may have a comma in it
			if value, ok := object[field]; ok {
				kept[field] = normalize(value)
			}
		}
	}
	return json.Marshal(kept)
}

// matches reports whether a JSON value equals the required value. Strings are compared as text
// and numbers by value. Other types never match.
func (f *filter) matches(value json.RawMessage) bool {
	var decoded any
	if json.Unmarshal(value, &decoded) != nil {
		return false
	}
	switch v := decoded.(type) {
	case string:
		return v == f.value
	case float64:
		return f.isNumber && v == f.number
	}
	return false
}
