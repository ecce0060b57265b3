package main

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"
)

// normalize returns a value that encodes as upstream NSQ encodes the valid JSON raw: with sorted keys,
// and with numbers in their shortest form. A consumer may rely on receiving 1.0 as the integer 1.
// Unlike upstream, normalize rounds no number and replaces no invalid UTF-8.
func normalize(raw json.RawMessage) any {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var value any
	if !utf8.Valid(raw) || decoder.Decode(&value) != nil {
		return raw
	}
	return shortenNumbers(value)
}

// shortenNumbers replaces each json.Number in value with a float64, unless that would change its digits.
func shortenNumbers(value any) any {
	switch v := value.(type) {
	case map[string]any:
		for key, element := range v {
			v[key] = shortenNumbers(element)
		}
	case []any:
		for i, element := range v {
			v[i] = shortenNumbers(element)
		}
	case json.Number:
		f, err := v.Float64()
		if err == nil && significantDigits(v.String()) == significantDigits(strconv.FormatFloat(f, 'e', -1, 64)) {
			return f
		}
	}
	return value
}

// significantDigits returns a decimal number without its sign, point, exponent and outer zeros.
func significantDigits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}
