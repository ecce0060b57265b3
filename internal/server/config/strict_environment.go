package config

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/cli/suggest"
)

var (
	// assignment matches NAME= within a value. A backslash joins lines without a space, so a name may start anywhere.
	assignment = regexp.MustCompile(`(NSQ[A-Z0-9_]+)[ \t]*=`)
	// commentLine matches a comment that an unclosed quote has made part of a value.
	commentLine = regexp.MustCompile(`\n[ \t]*#.*`)
	// spacedWords matches two words without a comma between them.
	spacedWords = regexp.MustCompile(`[^,\s]\s+[^,\s]`)
	// inlineComment matches a comment after a value. systemd removes the space after a closing quote.
	inlineComment = regexp.MustCompile(`\s#|#\s`)
)

// An audit finds the traces that a faulty edit of an environment file leaves in the environment.
// The daemon cannot examine the file itself, which only root may read. No result quotes a value.
type audit struct {
	environment
	prefix  string    // of the program's variables, such as NSQD_
	options []*option // with their flags parsed
}

// option returns the option that the variable sets, or nil.
func (a audit) option(name string) *option {
	for _, o := range a.options {
		if name == o.env || name == o.keyEnv {
			return o
		}
	}
	return nil
}

// swallowedBy returns the options whose assignments have become part of the variable's value.
func (a audit) swallowedBy(name string) (lost []*option) {
	text, _ := a.lookup(name)
	for _, match := range assignment.FindAllStringSubmatch(commentLine.ReplaceAllString(text, ""), -1) {
		// A variable such as SUDO_COMMAND repeats assignments that did take effect.
		_, set := a.lookup(match[1])
		if o := a.option(match[1]); o != nil && (!set || strings.HasPrefix(name, a.prefix)) {
			lost = append(lost, o)
		}
	}
	return lost
}

// swallowed returns the flags of the options that the program's own variables have swallowed, and
// a description of each such variable.
func (a audit) swallowed() (flags, warnings []string) {
	for _, name := range a.names {
		lost := a.swallowedBy(name)
		if len(lost) == 0 || !strings.HasPrefix(name, a.prefix) {
			continue
		}
		warnings = append(warnings, a.mistake(name))
		for _, o := range lost {
			flags = append(flags, o.flag)
		}
	}
	return flags, warnings
}

// swallowedStrictness reports whether any variable has swallowed the assignment of --strict-env.
func (a audit) swallowedStrictness() bool {
	strict := a.option(a.prefix + "STRICT_ENV")
	return slices.ContainsFunc(a.names, func(name string) bool { return slices.Contains(a.swallowedBy(name), strict) })
}

// check returns an error that describes each variable that --strict-env rejects.
func (a audit) check() error {
	var all []string
	for _, name := range a.names {
		if mistake := a.mistake(name); mistake != "" {
			all = append(all, mistake)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return errors.New(strings.Join(all, "; "))
}

// mistake returns why --strict-env rejects the variable, or "".
func (a audit) mistake(name string) string {
	text, set := a.lookup(name)
	o := a.option(name)
	lost := a.swallowedBy(name)
	needsValue := o != nil && o.field.Kind() != reflect.Slice && o.field.Kind() != reflect.String
	switch {
	case set && text == "" && needsValue:
		return fmt.Sprintf("environment variable %s has no value; give it one, or remove the line to use the default", name)
	case text == "":
		return ""
	case len(lost) > 0:
		return fmt.Sprintf("the value of environment variable %s includes the assignment of %s, which is therefore ignored; "+
			"close the quote or remove the backslash, and write one variable per line", name, lost[0].env)
	case o == nil:
		return a.unknown(name)
	case strings.Contains(text, "\n"):
		return fmt.Sprintf("the value of environment variable %s includes a line end; close the quote", name)
	case !o.verbatim && inlineComment.MatchString(text):
		return fmt.Sprintf("the value of environment variable %s includes a comment; move the comment to its own line", name)
	case o.field.Kind() == reflect.Slice && strings.HasSuffix(o.flag, "-address") && spacedWords.MatchString(text):
		return fmt.Sprintf("the value of environment variable %s has a space within an address; separate addresses with commas", name)
	case o.flagOverrides(text):
		return fmt.Sprintf("environment variable %s is ignored, because the flag --%s has another value; "+
			"remove one of them, or override a flag of the systemd unit in %sARGS", name, o.flag, a.prefix)
	}
	return ""
}

// flagOverrides reports whether a flag gives the option another value than text.
func (o *option) flagOverrides(text string) bool {
	if !o.flagged.IsValid() {
		return false
	}
	v := reflect.New(o.field.Type()).Elem()
	err := o.parse(v, text)
	sortList(v)
	return err != nil || !reflect.DeepEqual(v.Interface(), o.flagged.Interface())
}

// unknown describes a variable that sets no option. It returns "" if the variable is probably meant
// for another program.
func (a audit) unknown(name string) string {
	if name == a.prefix+"ARGS" || name == a.prefix+"VERSION" { // of the units and of images
		return ""
	}

	spelling := strings.ToUpper(name)
	unset := []string{a.prefix + "ARGS"}
	for _, o := range a.options {
		if _, text := o.variable(a.lookup); text == "" {
			unset = append(unset, o.env)
		}
	}
	meant := ""
	i := slices.IndexFunc(unset, func(known string) bool { return mistyped(spelling, known) || a.prefix+spelling == known })
	switch {
	case i >= 0:
		meant = unset[i]
	case !strings.HasPrefix(spelling, a.prefix) || serviceLink.MatchString(spelling):
		return ""
	default:
		meant = suggest.Nearest(spelling, unset)
	}

	if meant == "" {
		return "unknown environment variable " + name
	}
	return fmt.Sprintf("unknown environment variable %s; did you mean %s?", name, meant)
}
