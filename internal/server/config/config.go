package config

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/typed"
)

var (
	// ErrUsage is wrapped by the error for invalid flags. Load has already printed the error;
	// the caller should exit with 2.
	ErrUsage = errors.New("invalid usage")

	// ErrVersion reports that --version was given. Load has read only the flags; the caller
	// should print the version and exit with 0.
	ErrVersion = errors.New("version requested")
)

// common holds the options that control loading. Every daemon has them, in addition to
// --version.
type common struct {
	Config    string `flag:"config" cfg:"-" usage:"path to a TOML configuration file"`
	Strict    bool   `flag:"strict-config" cfg:"-" usage:"treat configuration file warnings (such as unknown keys) and ignored flags as errors"`
	StrictEnv bool   `flag:"strict-env" cfg:"-" usage:"treat mistakes in environment variables (unknown names, comments or further assignments in a value, values that a flag overrides) as errors"`
}

// Remarks are the messages from Load that the program should log.
type Remarks struct {
	File     string   // the value of --config
	Warnings []string // ignored keys, values and arguments, and durations without a unit
	Notes    []string // values from the environment, which are not visible in the flags or the file

	// Ignored has the sorted names, without dashes, of the flags that follow a positional argument, or
	// whose variables are part of another variable's value.
	Ignored []string
}

// Log writes the warnings at level warn and the notes at level info.
func (r Remarks) Log(log hclog.Logger) {
	for _, w := range r.Warnings {
		log.Warn(w)
	}
	for _, n := range r.Notes {
		log.Info(n)
	}
}

// Load fills the struct that opts points to, which must hold the defaults, for the program
// called app. args excludes the program name, env is os.LookupEnv or a substitute, and help
// and usage errors go to stderr. Load adds --config, --strict-config, --strict-env and --version.
// Arguments after the flags are ignored as in upstream NSQ, with a warning. An ignored flag is
// an error if it controls access or if --strict-config is set. So is a misspelled security
// variable and, with --strict-env, any other mistake in a variable. Load looks for those among
// the names in os.Environ, with the values from env.
//
// Load returns flag.ErrHelp after printing the help; the caller should exit with 0. It may
// also return ErrVersion or an error that wraps ErrUsage. Any other error describes a problem
// in the file or the environment. After an error, opts must not be used. Load panics if a
// field with a flag tag has an unsupported type.
func Load(app string, opts any, args []string, env func(string) (string, bool), stderr io.Writer) (remarks Remarks, err error) {
	var c common
	commonOptions := optionsOf(app, reflect.ValueOf(&c).Elem())
	options := optionsOf(app, reflect.ValueOf(opts).Elem())
	variables := audit{newEnvironment(os.Environ(), env), strings.ToUpper(app) + "_", slices.Concat(commonOptions, options)}
	ignored, err := parseFlags(app, variables.options, args, stderr)
	if err != nil {
		return remarks, err
	}

	// The mistake may have damaged or swallowed the very line that asks for strictness.
	_, err = overlay(commonOptions, env)
	if c.StrictEnv || variables.swallowedStrictness() || err != nil {
		err = cmp.Or(variables.check(), err)
	}
	if err != nil {
		return remarks, err
	}
	if slices.ContainsFunc(ignored, controlsAccess) || (c.Strict && slices.ContainsFunc(ignored, dashed)) {
		return remarks, usageError(stderr,
			fmt.Errorf("%q is not a flag, so these arguments would be ignored: %q; write flags as --name=value", ignored[0], ignored))
	}

	// An empty argument comes from an unset shell variable.
	ignored = slices.DeleteFunc(ignored, func(arg string) bool { return strings.TrimSpace(arg) == "" })
	remarks.File = c.Config
	if c.Config != "" {
		if remarks.Warnings, err = loadFile(c.Config, options); err != nil {
			return remarks, err
		}
		if c.Strict && len(remarks.Warnings) > 0 {
			return remarks, errors.New(strings.Join(remarks.Warnings, "; "))
		}
	}

	if len(ignored) > 0 {
		remarks.Warnings = append(remarks.Warnings,
			fmt.Sprintf("flag parsing stops at the first argument that is not a flag; ignored: %q", ignored))
	}
	swallowed, warnings := variables.swallowed()
	remarks.Warnings = append(remarks.Warnings, warnings...)
	remarks.Ignored = sortedSet(slices.Concat(flagsAmong(ignored, variables.options), swallowed))

	remarks.Notes, err = overlay(options, env)
	if observer, ok := opts.(defaultObserver); ok {
		noteDefaults(observer, options)
	}
	if err != nil {
		return remarks, err
	}
	remarks.Warnings = append(remarks.Warnings, unitWarnings(options, c.Config, env)...)
	unknown, err := misspelledVariables(app, options, variables.environment)
	remarks.Warnings = append(remarks.Warnings, unknown...)
	return remarks, err
}

// parseFlags stores the value of each flag in option.flagged. It returns the remaining
// arguments, with secrets masked.
func parseFlags(app string, options []*option, args []string, stderr io.Writer) (ignored []string, err error) {
	fs := flag.NewFlagSet(app, flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.Usage = func() { printUsage(fs) }
	// Not an option: images often have NSQD_VERSION in their environment.
	version := fs.Bool("version", false, "print the version and exit")
	for _, o := range options {
		fs.Var(o, o.flag, o.usage)
	}
	switch err := command.Parse(fs, args); {
	case errors.Is(err, flag.ErrHelp):
		return nil, flag.ErrHelp
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUsage, err)
	case *version:
		return nil, ErrVersion
	}
	for _, o := range options {
		if err := o.checkFilled(o.flagged); err != nil {
			return nil, usageError(stderr, fmt.Errorf("invalid value for flag -%s: %w", o.flag, err))
		}
	}
	return mask.Arguments(args)[len(args)-fs.NArg():], nil
}

// usageError prints err and returns it wrapped in ErrUsage.
func usageError(stderr io.Writer, err error) error {
	fmt.Fprintln(stderr, err)
	return fmt.Errorf("%w: %w", ErrUsage, err)
}

// dashed reports whether arg looks like a flag. It accepts the long dashes that word
// processors substitute.
func dashed(arg string) bool {
	return (len(arg) > 1 && strings.HasPrefix(arg, "-")) || strings.HasPrefix(arg, "–") || strings.HasPrefix(arg, "—")
}

// overlay sets each option from its flag or, failing that, from its environment variable. It
// returns a note for each variable that it used or that a flag or the file overrode.
func overlay(options []*option, env func(string) (string, bool)) (notes []string, err error) {
	for _, o := range options {
		name, text := o.variable(env)
		if o.flagged.IsValid() {
			o.field.Set(o.flagged)
			if text != "" {
				notes = append(notes, fmt.Sprintf("ignoring environment variable %s because the flag --%s is set", name, o.flag))
			}
			continue
		}
		if text == "" {
			continue
		}
		if o.shared && o.source == FromFile {
			notes = append(notes, fmt.Sprintf("ignoring environment variable %s because the configuration file sets %s", name, o.key))
			continue
		}
		if err := o.setText(o.field, text); err != nil {
			return nil, fmt.Errorf("environment variable %s: %w", name, err)
		}
		sortList(o.field)
		o.source = FromEnvironment
		notes = append(notes, fmt.Sprintf("--%s is %s, from environment variable %s", o.flag, mask.Option(o.flag, o.String()), name))
	}
	return notes, nil
}

// variable returns the name and the value of the option's environment variable. It tries the
// name derived from the flag, then the name derived from the file key. These differ where
// upstream NSQ's flag and key differ.
func (o *option) variable(env func(string) (string, bool)) (name, text string) {
	for _, name := range []string{o.env, o.keyEnv} {
		text, _ := env(name)
		if !o.verbatim {
			text = typed.Trim(text)
		}
		text = typed.Unquote(text)
		if text != "" {
			return name, text
		}
	}
	return o.env, ""
}
