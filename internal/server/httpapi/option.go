package httpapi

import (
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/server/logline"
)

// Option returns the response to GET /config/<key>: the field of *opts with that configuration
// file key, encoded by OptionValue and with secrets masked. ok is false if there is no such
// field.
func Option(opts any, key string) (value any, ok bool) {
	fields := reflect.ValueOf(opts).Elem()
	for i := range fields.NumField() {
		tag := fields.Type().Field(i).Tag
		name := tag.Get("cfg")
		if name == "" {
			name = strings.ReplaceAll(tag.Get("flag"), "-", "_")
		}
		if name == key && name != "" {
			value := fields.Field(i).Interface()
			switch v := value.(type) {
			case string:
				value = mask.Option(key, v)
			case []string:
				list := slices.Clone(v)
				for i := range list {
					list[i] = mask.Option(key, list[i])
				}
				value = list
			}
			return OptionValue(value), true
		}
	}
	return nil, false
}

// CommandLine serves GET /debug/pprof/cmdline like net/http/pprof, but masks secrets.
func CommandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, strings.Join(mask.Arguments(os.Args), "\x00"))
}

// OptionValue encodes an option's value as upstream NSQ does: a string unquoted, and any other
// value as the JSON of its underlying kind. Durations are therefore nanoseconds and TLS
// versions are numbers, even though their types have a text form.
func OptionValue(value any) any {
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.String:
		return v.String()
	case v.Kind() == reflect.Bool:
		return JSON(strconv.AppendBool(nil, v.Bool()))
	case v.CanInt():
		return JSON(strconv.AppendInt(nil, v.Int(), 10))
	case v.CanUint():
		return JSON(strconv.AppendUint(nil, v.Uint(), 10))
	case v.Kind() == reflect.Slice && v.Len() == 0:
		return JSON("[]")
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Float64:
		return v.Convert(reflect.TypeFor[[]float64]()).Interface()
	}
	return value
}

// LogLevel returns upstream NSQ's number for a log level, from 1 (debug) to 5 (fatal).
func LogLevel(level hclog.Level) int {
	switch logline.Level(level).String() {
	case "debug":
		return 1
	case "info":
		return 2
	case "warn":
		return 3
	case "error":
		return 4
	default:
		return 5
	}
}
