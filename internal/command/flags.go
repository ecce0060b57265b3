package command

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"regexp"
	"strings"

	"nsqraft/internal/mask"
	"nsqraft/internal/typed"
	"nsqraft/internal/version"
)

// Flags are the flags of one utility, --version among them.
type Flags struct {
	*flag.FlagSet
	Help      Help     // printed by --help before the flags
	OnlyFlags bool     // what follows the flags is an error, with exit code 1
	Verbatim  []string // flags to whose values the spaces around them belong
	version   bool
}

// NewFlags returns the Flags of the utility called name, which complain on stderr.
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

// Parse reads args. If done is true the utility ends with code: it was asked for its
// flags or its version, which have been printed, or args are wrong, which has been
// said. What follows the flags is not looked at, as in stock, but mentioned; unless
// OnlyFlags is set.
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

// A Warner is a flag value that has warnings about what it ignored, once all flags are parsed.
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

// Parse has fs parse args. Who asks for the usage gets it, with flag.ErrHelp; who is wrong
// is told what is wrong, in a line, and which flag may be meant.
func Parse(fs *flag.FlagSet, args []string) error {
	return parse(fs, args, func() func() { return func() {} })
}

// parse is Parse, with prepare called before the flags are read and what it returns after.
func parse(fs *flag.FlagSet, args []string, prepare func() func()) error {
	out, usage := fs.Output(), fs.Usage
	fs.SetOutput(io.Discard) // it would write all of the usage for each slip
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

// A Discreet value may hold a secret, and is not repeated when it is wrong. What Set says must not repeat it either.
type Discreet interface{ Discreet() }

var repeated = regexp.MustCompile(`^invalid value ".*" for flag -([\w-]+): `)

// complaint returns what is wrong, in the words of the flag package.
func complaint(fs *flag.FlagSet, err error) string {
	text := err.Error()
	if m := repeated.FindStringSubmatch(text); m != nil {
		if _, ok := fs.Lookup(m[1]).Value.(Discreet); ok {
			return "invalid value for flag -" + m[1] + ": " + text[len(m[0]):]
		}
	}
	return text
}

// meant asks for the flag that is like one that does not exist.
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

// List is the value of a flag that takes several names or addresses: with commas, or given
// several times.
type List []string

// Set implements flag.Value. An empty text, as of a variable that is not set, is no wish
// for what holds without the flag.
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

// Strings is the value of a flag that may be given several times, with commas in it.
type Strings []string

// Set implements flag.Value.
func (s *Strings) Set(v string) error {
	*s = append(*s, v)
	return nil
}

func (s *Strings) String() string { return strings.Join(*s, ",") }
