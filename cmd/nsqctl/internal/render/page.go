// Package render formats the output of nsqctl.
//
// A Page holds one command's output and writes it as a table, JSON, YAML or CSV. Table and
// Writer produce the human-readable form, and escape control characters in text that comes
// from daemons and clients. Package format formats single values.
package render

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/cli/wrap"
)

// A Page is a command's output, in both machine-readable and human-readable form.
type Page struct {
	Value any           // for JSON and YAML
	Rows  any           // for CSV: a slice of structs; nil to use Value
	Text  func(*Writer) // for table and wide
	Err   error         // returned by the command after the page is printed
}

// ErrNoCSV is returned for CSV output of a Page that is not a list.
var ErrNoCSV = errors.New("this command does not support CSV output")

// Write prints pg to w in form: table, wide, json, yaml or csv. coloured applies to tables
// only. Nothing is printed if encoding fails.
func (pg *Page) Write(w io.Writer, form string, coloured bool) error {
	var out bytes.Buffer
	var err error
	switch form {
	case "json":
		err = writeJSON(&out, pg.Value)
	case "yaml":
		err = writeYAML(&out, pg.Value)
	case "csv":
		rows := pg.Rows
		if rows == nil {
			rows = pg.Value
		}
		err = writeCSV(&out, rows)
	default:
		pg.Text(&Writer{Out: &out, Wide: form == "wide", Coloured: coloured, Width: wrap.Width(w)})
	}
	if err == nil {
		_, err = w.Write(out.Bytes())
	}
	return err
}

func writeJSON(w io.Writer, value any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(value)
}

// writeYAML converts value through JSON, a subset of YAML, so that both formats have the same
// keys and order.
func writeYAML(w io.Writer, value any) error {
	var b bytes.Buffer
	if err := writeJSON(&b, value); err != nil {
		return err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(b.Bytes(), &node); err != nil {
		return err
	}
	block(&node)
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	if err := enc.Encode(&node); err != nil {
		return err
	}
	return enc.Close()
}

// oldBool matches the words that are booleans in YAML 1.1 but not in 1.2.
var oldBool = regexp.MustCompile(`^(?i:y|n|yes|no|on|off)$`)

// block clears the JSON style of n and its descendants, so that strings are quoted only where
// YAML requires it.
func block(n *yaml.Node) {
	n.Style = 0
	switch {
	case n.Kind == yaml.ScalarNode && n.Tag == "!!str" && oldBool.MatchString(n.Value):
		n.Style = yaml.DoubleQuotedStyle
	case n.Kind != yaml.ScalarNode && len(n.Content) == 0:
		n.Style = yaml.FlowStyle
	}
	for _, c := range n.Content {
		block(c)
	}
}

// writeCSV writes the scalar and string-slice fields of rows, with their JSON names as the
// header. It omits the fields of an embedded struct with the tag csv:"-".
//
// Released columns keep their positions. A new field of an embedded struct would move them, so it needs a
// tag such as csv:"7", with the minor version that adds it. Such fields come last, ordered by that number.
// A pointer to a scalar is a column only if it has such a tag. Its cell is empty if it is nil.
func writeCSV(w io.Writer, rows any) error {
	v := reflect.ValueOf(rows)
	if v.Kind() != reflect.Slice {
		return ErrNoCSV
	}
	fields := csvFields(v.Type().Elem())
	out := csv.NewWriter(w)
	record := make([]string, len(fields))
	for i, f := range fields {
		record[i], _, _ = strings.Cut(f.Tag.Get("json"), ",")
	}
	out.Write(record)
	for i := range v.Len() {
		row := reflect.Indirect(v.Index(i))
		for j, f := range fields {
			record[j] = csvCell(row.FieldByIndex(f.Index))
		}
		out.Write(record)
	}
	out.Flush()
	return out.Error()
}

func csvFields(t reflect.Type) []reflect.StructField {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	var fields []reflect.StructField
	for _, f := range reflect.VisibleFields(t) {
		if len(f.Index) > 1 && t.FieldByIndex(f.Index[:len(f.Index)-1]).Tag.Get("csv") == "-" {
			continue
		}
		switch f.Type.Kind() {
		case reflect.String, reflect.Bool, reflect.Float64, reflect.Int, reflect.Int32, reflect.Int64, reflect.Uint64:
		case reflect.Pointer:
			if f.Tag.Get("csv") == "" {
				continue
			}
		case reflect.Slice:
			if f.Type.Elem().Kind() != reflect.String {
				continue
			}
		default:
			continue
		}
		if tag := f.Tag.Get("json"); tag != "" && tag != "-" {
			fields = append(fields, f)
		}
	}

	added := func(f reflect.StructField) int {
		version, _ := strconv.Atoi(f.Tag.Get("csv")) // 0 without the tag
		return version
	}
	slices.SortStableFunc(fields, func(a, b reflect.StructField) int { return added(a) - added(b) })
	return fields
}

// csvCell formats a field of csvFields. Text never becomes a spreadsheet formula.
func csvCell(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return ""
		}
		return csvCell(v.Elem())
	case reflect.Slice:
		return format.CSVText(strings.Join(v.Interface().([]string), " "))
	case reflect.String:
		return format.CSVText(fmt.Sprint(v.Interface()))
	case reflect.Float64:
		return strconv.FormatFloat(v.Float(), 'f', -1, 64)
	}
	return fmt.Sprint(v.Interface())
}
