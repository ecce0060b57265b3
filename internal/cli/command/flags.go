package command

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"regexp"
	"strings"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/version"
)

// Flags is the flag set of a utility, including --version.
type Flags struct {
	*flag.FlagSet
	Help      Help     // printed by --help before the flags
	OnlyFlags bool     // positional arguments are an error, with exit code 1
	Verbatim  []string // flags whose values keep surrounding whitespace
	version   bool
}

// NewFlags returns the Flags of the utility called name. Help and errors go to stderr.
func NewFlags(name string, stderr io.Writer) *Flags {
	f := &Flags{FlagSet: flag.NewFlagSet(name, flag.ContinueOnError)}
	f.SetOutput(stderr)
	f.Usage = func() {
		f.Help.Print(f.Output(), name)
		f.PrintDefaults()
	}
	f.BoolVar(&f.version, "version", false, "print the version and exit")
	return f
}

// Parse parses args. If done is true, Parse has printed the help, the version or an error, and
// the utility must exit with code. Positional arguments are ignored as in upstream NSQ, with a
// warning, unless OnlyFlags is set.
func (f *Flags) Parse(args []string, stdout io.Writer) (code int, done bool) {
	switch err := parse(f.FlagSet, args, func() func() { return tidied(f.FlagSet, f.Verbatim) }); {
	case errors.Is(err, flag.ErrHelp):
		return 0, true
	case err != nil:
		return 2, true
	case f.version:
		fmt.Fprintln(stdout, f.Name()+" v"+version.Version)
		return 0, true
	}
	f.printWarnings()
	rest := mask.Arguments(args)[len(args)-f.NArg():]
	if f.NArg() > 0 && f.OnlyFlags {
		fmt.Fprintf(f.Output(), "unknown arguments: %q\n", rest)
		return 1, true
	}
	if f.NArg() > 0 {
		fmt.Fprintf(f.Output(), "%s: ignoring arguments that are not flags: %q\n", f.Name(), rest)
	}
	return 0, false
}

// A Warner is a flag value that reports ignored input. Warnings is called after all flags are
// parsed.
type Warner interface{ Warnings() []string }

func (f *Flags) printWarnings() {
	f.Visit(func(given *flag.Flag) {
		if w, ok := given.Value.(Warner); ok {
			for _, warning := range w.Warnings() {
				fmt.Fprintf(f.Output(), "WARNING: --%s: %s\n", given.Name, warning)
			}
		}
	})
}

// Validate runs a utility's validation and reports whether it passed. It logs either the
// error or the warnings.
func Validate(log *log.Logger, validate func(*typed.Warnings) error) bool {
	var warnings typed.Warnings
	if err := validate(&warnings); err != nil {
		log.Print(mask.Text(err.Error()))
		return false
	}
	for _, warning := range warnings {
		log.Print("WARNING: ", warning)
	}
	return true
}

// Parse parses args with fs. For --help it prints the usage and returns flag.ErrHelp. For an
// invalid argument it prints a one-line error, which may suggest a similar flag.
func Parse(fs *flag.FlagSet, args []string) error {
	return parse(fs, args, func() func() { return func() {} })
}

// parse implements Parse. It calls prepare before parsing, and the function that prepare
// returns afterwards.
func parse(fs *flag.FlagSet, args []string, prepare func() func()) error {
	out, usage := fs.Output(), fs.Usage
	fs.SetOutput(io.Discard) // fs would print the whole usage for every error
	fs.Usage = func() {}
	restore := prepare()
	err := fs.Parse(args)
	restore()
	fs.SetOutput(out)
	fs.Usage = usage
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(out, "%s%s (%s --help lists all flags)\n", complaint(fs, err), meant(fs, err), fs.Name())
	case usage != nil:
		usage()
	default:
		fmt.Fprintf(out, "Usage of %s:\n", fs.Name())
		fs.PrintDefaults()
	}
	return err
}

// A Discreet flag value may contain a secret, so parse errors do not quote it. The errors of
// its Set method must not quote it either.
type Discreet interface{ Discreet() }

var repeated = regexp.MustCompile(`^invalid value ".*" for flag -([\w-]+): `)

// complaint returns the text of a parse error, without the value if the flag is Discreet.
func complaint(fs *flag.FlagSet, err error) string {
	text := err.Error()
	if m := repeated.FindStringSubmatch(text); m != nil {
		if _, ok := fs.Lookup(m[1]).Value.(Discreet); ok {
			return "invalid value for flag -" + m[1] + ": " + text[len(m[0]):]
		}
	}
	return text
}

// meant returns a "did you mean" suffix if err reports an unknown flag that resembles a
// defined one. Otherwise it returns "".
func meant(fs *flag.FlagSet, err error) string {
	wrong, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -")
	if !ok {
		return ""
	}
	var names []string
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if hint := nearest(wrong, names); hint != "" {
		return "; " + hint
	}
	return ""
}

// List is a flag value that holds several names or addresses. They may be separated by commas,
// or the flag may be repeated.
type List []string

// Set implements flag.Value. An empty value, typically from an unset shell variable, is an
// error rather than a request for the default.
func (l *List) Set(v string) error {
	more := typed.List(v)
	if len(more) == 0 {
		return errors.New("the value is empty")
	}
	*l = append(*l, more...)
	return nil
}

func (l *List) String() string { return strings.Join(*l, ",") }

// Type implements pflag.Value.
func (l *List) Type() string { return "list" }

// SparseList is a List that keeps an empty value as an element, for validation to skip.
type SparseList []string

// Set implements flag.Value.
func (l *SparseList) Set(v string) error {
	more := typed.List(v)
	if len(more) == 0 {
		more = []string{""}
	}
	*l = append(*l, more...)
	return nil
}

func (l *SparseList) String() string { return strings.Join(*l, ",") }

// Strings is the value of a repeatable flag. Unlike List, it does not split at commas.
type Strings []string

// Set implements flag.Value.
func (s *Strings) Set(v string) error {
	*s = append(*s, v)
	return nil
}

func (s *Strings) String() string { return strings.Join(*s, ",") }
