package envfile

import "strings"

// Arguments returns the arguments that systemd substitutes for $NAME in a command line, given the
// variable's value. Whitespace separates arguments unless it is quoted or follows a backslash.
func Arguments(value string) []string {
	var arguments []string
	p := &parser{rest: value}
	for p.skip(blanks + lineEnds); p.rest != ""; p.skip(blanks + lineEnds) {
		arguments = append(arguments, p.argument())
	}
	return arguments
}

// argument consumes one argument, and returns it without its quotes and backslashes.
func (p *parser) argument() string {
	var argument strings.Builder
	quote := ""
	for p.rest != "" && (quote != "" || !p.at(blanks+lineEnds)) {
		switch next := p.take(1); {
		case next == `\`:
			argument.WriteString(p.take(1))
		case next == quote:
			quote = ""
		case quote == "" && (next == `"` || next == "'"):
			quote = next
		default:
			argument.WriteString(next)
		}
	}
	return argument.String()
}
