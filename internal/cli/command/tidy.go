package command

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"nsqraft/internal/cli/suggest"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/units"
)

// tidy wraps a flag value. It trims surrounding whitespace, as the daemons do, and makes parse
// errors specific.
type tidy struct{ flag.Value }

func (t tidy) Set(text string) error {
	text = typed.Trim(text)
	get, ok := t.Value.(flag.Getter)
	if !ok {
		return t.Value.Set(text)
	}
	if _, ok := get.Get().(time.Duration); ok {
		return setDuration(t.Value, text)
	}
	err := t.Value.Set(text)
	if err != nil && err.Error() == "parse error" {
		return fmt.Errorf("not a valid %T", get.Get())
	}
	return err
}

func (t tidy) IsBoolFlag() bool {
	b, ok := t.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// setDuration sets a duration flag of package flag or pflag, whose own parser does not accept days.
func setDuration(v flag.Value, text string) error {
	d, err := units.ParseDuration(text)
	if err == nil {
		return v.Set(d.String())
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return fmt.Errorf("%q has no unit; use a duration such as 60s", text) // seconds or milliseconds?
	}
	return err
}

// tidied wraps every flag of fs in tidy, except those named in verbatim. Call restore after
// parsing, because the flag package formats the help by the type of each value.
func tidied(fs *flag.FlagSet, verbatim []string) (restore func()) {
	before := make(map[*flag.Flag]flag.Value)
	fs.VisitAll(func(f *flag.Flag) {
		if !slices.Contains(verbatim, f.Name) {
			before[f] = f.Value
			f.Value = tidy{f.Value}
		}
	})
	return func() {
		for f, v := range before {
			f.Value = v
		}
	}
}

// tidyDuration is the equivalent of tidy for a pflag duration.
type tidyDuration struct{ pflag.Value }

func (t tidyDuration) Set(text string) error { return setDuration(t.Value, typed.Trim(text)) }

// Tidy makes the duration flags of fs accept the same values, and report the same errors, as those of
// NewFlags.
func Tidy(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = tidyDuration{f.Value}
		if f.DefValue == "0s" { // pflag would print this zero default for the wrapped type
			f.DefValue = ""
		}
	})
}

// Meant returns a "did you mean" hint if err reports an unknown flag that resembles a flag of
// fs. Otherwise it returns "".
func Meant(fs *pflag.FlagSet, err error) string {
	_, wrong, ok := strings.Cut(err.Error(), "unknown flag: --")
	if !ok {
		return ""
	}
	var names []string
	fs.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return nearest(wrong, names)
}

func nearest(wrong string, names []string) string {
	if near := suggest.Nearest(strings.ToLower(strings.ReplaceAll(wrong, "_", "-")), names); near != "" {
		return "did you mean --" + near + "?"
	}
	return ""
}
