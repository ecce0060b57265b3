package config

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"nsqraft/internal/server/envfile"
)

// DescribeService is Describe for a systemd service that has the variables of file, and whose
// command line is unitArgs followed by the variable APP_ARGS. The problems include everything
// that --strict-config and --strict-env reject, and the lines that systemd would misread.
func DescribeService(app string, opts any, unitArgs []string, file *envfile.File) (settings []Setting, problems []string) {
	var c common
	commonOptions := optionsOf(app, reflect.ValueOf(&c).Elem())
	options := optionsOf(app, reflect.ValueOf(opts).Elem())
	a := audit{newEnvironment(file.Environ(), file.Lookup), strings.ToUpper(app) + "_", slices.Concat(commonOptions, options)}

	args, _ := file.Lookup(a.prefix + "ARGS")
	ignored, err := parseFlags(app, a.options, slices.Concat(unitArgs, envfile.Arguments(args)), io.Discard)
	problems, faulty := a.lineProblems(file)
	switch flags := sortedSet(flagsAmong(ignored, a.options)); {
	case err != nil:
		problems = append(problems, fmt.Sprintf("%sARGS: %v", a.prefix, err))
	case len(flags) > 0:
		problems = append(problems, fmt.Sprintf(
			"%sARGS has an argument that is not a flag, so the later flags are ignored: --%s; write one variable per line instead",
			a.prefix, strings.Join(flags, ", --")))
	case len(ignored) > 0:
		problems = append(problems, a.prefix+"ARGS has an argument that is not a flag; write flags as --name=value")
	}

	// A faulty value would be reported twice, and may include the secret of another line.
	sound := func(name string) (string, bool) {
		if faulty[name] {
			return "", false
		}
		return file.Lookup(name)
	}
	if _, err := overlay(commonOptions, sound); err != nil {
		problems = append(problems, err.Error())
	}
	settings, warnings, err := describe(opts, options, c.Config, sound)
	problems = append(problems, warnings...)
	if err != nil {
		problems = append(problems, strings.Split(err.Error(), "\n")...)
	}
	return settings, problems
}

// lineProblems returns at most one problem for each line of file, in order, and the variables on those lines.
func (a audit) lineProblems(file *envfile.File) (problems []string, faulty map[string]bool) {
	mistakes := slices.Clone(file.Mistakes)
	faulty = make(map[string]bool)
	for i, v := range file.Variables {
		later := file.Variables[i+1:]
		next := slices.IndexFunc(later, func(other envfile.Variable) bool { return other.Name == v.Name })
		if next >= 0 {
			if a.isList(v.Name) {
				mistakes = append(mistakes, envfile.Mistake{
					Line: v.Line,
					Text: fmt.Sprintf("line %d replaces this value of %s; write the whole list on one line", later[next].Line, v.Name),
				})
			}
			continue
		}

		if text := a.mistake(v.Name); text != "" {
			mistakes = append(mistakes, envfile.Mistake{Line: v.Line, Text: text})
		}
		faulty[v.Name] = slices.ContainsFunc(mistakes, func(m envfile.Mistake) bool { return m.Line == v.Line })
	}

	slices.SortStableFunc(mistakes, func(m, n envfile.Mistake) int { return m.Line - n.Line })
	for _, m := range slices.CompactFunc(mistakes, func(m, n envfile.Mistake) bool { return m.Line == n.Line }) {
		problems = append(problems, fmt.Sprintf("line %d: %s", m.Line, m.Text))
	}
	return problems, faulty
}

// isList reports whether a user could expect a second assignment of the variable to extend the
// first, as a repeated flag does.
func (a audit) isList(name string) bool {
	o := a.option(name)
	repeatable := o != nil && (o.repeats || o.field.Kind() == reflect.Slice)
	return name == a.prefix+"ARGS" || repeatable
}
