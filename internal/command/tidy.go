package command

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"nsqraft/internal/suggest"
	"nsqraft/internal/typed"
)

// A tidy value is set without the spaces around it, as those of the daemons are, and says
// what is wrong.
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

func setDuration(v interface{ Set(string) error }, text string) error {
	if _, err := strconv.ParseFloat(text, 64); err == nil && v.Set(text) != nil {
		return fmt.Errorf("%q has no unit; use a duration such as 60s", text) // seconds or milliseconds?
	}
	if v.Set(text) != nil {
		return fmt.Errorf("%q is not a duration such as 60s", text)
	}
	return nil
}

// tidied has the flags of fs read tidily but for those named, until restore is called:
// the flag package prints defaults by the type of a value.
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

// tidyDuration is the value of a flag of pflag.
type tidyDuration struct{ pflag.Value }

func (t tidyDuration) Set(text string) error { return setDuration(t.Value, typed.Trim(text)) }

// Tidy has the durations among the flags of fs read as NewFlags' are.
func Tidy(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = tidyDuration{f.Value}
		if f.DefValue == "0s" { // which is told of a type that pflag does not know
			f.DefValue = ""
		}
	})
}

// Meant asks for the flag of fs that is like the one in err, which does not exist; "" if
// none is.
func Meant(fs *pflag.FlagSet, err error) string {
	_, wrong, ok := strings.Cut(err.Error(), "unknown flag: --")
	if !ok {
		return ""
	}
	var names []string
	fs.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return nearest(wrong, names)
}

func nearest(wrong string, names []string) string {
	if near := suggest.Nearest(strings.ToLower(strings.ReplaceAll(wrong, "_", "-")), names); near != "" {
		return "did you mean --" + near + "?"
	}
	return ""
}
