// Package envfile parses the files that systemd's EnvironmentFile= names, such as /etc/default/nsqd.
//
// The rules are those of systemd 252, which differ from a shell's: there is no "export", no
// expansion and no comment after a value, and an unclosed quote extends to the end of the file.
package envfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	blanks   = " \t"
	lineEnds = "\r\n"
)

var validName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// A File is a parsed environment file.
type File struct {
	Variables []Variable // in the file's order, including those that a later line overrides
	Mistakes  []Mistake
}

// A Variable is an assignment that systemd passes to the service.
type Variable struct {
	Name, Value string
	Line        int // of the name; the first line is 1
}

// A Mistake is text that systemd reads differently than its author probably intended.
type Mistake struct {
	Line int
	Text string // never quotes a value, which may be a secret
}

// Lookup is os.LookupEnv for a service that has only the file's variables.
func (f *File) Lookup(name string) (value string, ok bool) {
	for _, v := range slices.Backward(f.Variables) {
		if v.Name == name {
			return v.Value, true
		}
	}
	return "", false
}

// Environ returns the file's assignments as NAME=value. The last one for a name applies.
func (f *File) Environ() []string {
	var entries []string
	for _, v := range f.Variables {
		entries = append(entries, v.Name+"="+v.Value)
	}
	return entries
}

// Parse parses the content of an environment file. It fails only if systemd would refuse the file.
func Parse(text string) (*File, error) {
	if before, _, found := strings.Cut(text, "\x00"); found {
		return nil, fmt.Errorf("line %d has a NUL byte; save the file as UTF-8", 1+strings.Count(before, "\n"))
	}

	p := &parser{rest: text, line: 1}
	for p.skip(blanks + lineEnds); p.rest != ""; p.skip(blanks + lineEnds) {
		if p.at("#;") {
			p.comment()
		} else if err := p.assignment(); err != nil {
			return nil, err
		}
	}
	return &p.file, nil
}

// A parser consumes the text of a file from the front.
type parser struct {
	rest string
	line int // on which rest begins
	file File
}

// at reports whether the next byte is in set.
func (p *parser) at(set string) bool {
	return p.rest != "" && strings.IndexByte(set, p.rest[0]) >= 0
}

// take consumes and returns at most n bytes.
func (p *parser) take(n int) string {
	taken := p.rest[:min(n, len(p.rest))]
	p.rest = p.rest[len(taken):]
	p.line += strings.Count(taken, "\n")
	return taken
}

// skip consumes the leading bytes that are in set.
func (p *parser) skip(set string) {
	p.take(len(p.rest) - len(strings.TrimLeft(p.rest, set)))
}

// until consumes and returns the leading bytes that are not in set.
func (p *parser) until(set string) string {
	if i := strings.IndexAny(p.rest, set); i >= 0 {
		return p.take(i)
	}
	return p.take(len(p.rest))
}

func (p *parser) mistake(line int, text string) {
	p.file.Mistakes = append(p.file.Mistakes, Mistake{line, text})
}

// comment consumes a comment, without its line end.
func (p *parser) comment() {
	for p.until(`\` + lineEnds); p.at(`\`); p.until(`\` + lineEnds) {
		if p.take(2) != "\\\n" {
			continue
		}
		p.skip(blanks)
		if p.rest != "" && !p.at("#;"+lineEnds) {
			p.mistake(p.line-1,
				"the comment ends with a backslash, so systemd before version 254 also ignores the next line; remove the backslash")
		}
	}
}

// assignment consumes a line that is neither empty nor a comment, with its continuation lines.
func (p *parser) assignment() error {
	line := p.line
	name := p.take(1) // even "=" starts a name
	name = strings.TrimRight(name+p.until("="+lineEnds), blanks)
	if !p.at("=") {
		p.ignore(line, name)
		return nil
	}

	p.take(1)
	value := p.value()
	switch {
	case !utf8.ValidString(name) || !utf8.ValidString(value):
		return fmt.Errorf("line %d is not valid UTF-8; save the file as UTF-8", line)
	case validName.MatchString(name):
		p.file.Variables = append(p.file.Variables, Variable{name, value, line})
	default:
		p.ignore(line, name)
	}
	return nil
}

// ignore records why systemd ignores the line that begins with start.
func (p *parser) ignore(line int, start string) {
	afterMark, marked := strings.CutPrefix(start, "\ufeff")
	switch {
	case marked && (afterMark == "" || afterMark[0] == '#'): // no setting is lost
	case marked:
		p.mistake(line, "systemd ignores a line that starts with a byte-order mark; save the file without it")
	case strings.HasPrefix(start, "export "):
		p.mistake(line, `systemd ignores a line that starts with "export"; remove that word`)
	default:
		p.mistake(line, "systemd ignores this line, because it does not have the form NAME=value")
	}
}

// value consumes a value: any number of quoted parts, and then unquoted text up to the line end.
func (p *parser) value() string {
	var value strings.Builder
	spaced := p.at(blanks)
	for p.skip(blanks); p.at(`'"`); p.skip(blanks) {
		p.quoted(&value)
		spaced = p.at(blanks)
	}

	for {
		part := p.until(`\` + lineEnds)
		if (spaced && strings.HasPrefix(part, "#")) || strings.Contains(part, " #") || strings.Contains(part, "\t#") {
			p.mistake(p.line, "systemd reads a comment after a value as part of the value; move the comment to its own line")
		}
		if !p.at(`\`) {
			return value.String() + strings.TrimRight(part, blanks)
		}
		value.WriteString(part)
		value.WriteString(strings.Trim(p.escape(), lineEnds))
	}
}

// quoted consumes text in single or double quotes, and appends it to value.
func (p *parser) quoted(value *strings.Builder) {
	line, text := p.line, p.rest
	quote := p.take(1)
	special := quote
	if quote == `"` {
		special += `\`
	}

	for value.WriteString(p.until(special)); p.at(`\`); value.WriteString(p.until(special)) {
		switch escaped := p.escape(); escaped {
		case "\n", "":
		case `"`, `\`, "`", "$":
			value.WriteString(escaped)
		default:
			value.WriteString(`\` + escaped)
		}
	}
	if p.take(1) == "" {
		p.mistake(line, "the quote is not closed, so systemd reads the rest of the file as part of the value")
		return
	}

	for i, inner := range strings.Split(text[:len(text)-len(p.rest)], "\n") {
		if strings.HasPrefix(strings.TrimLeft(inner, blanks), "#") {
			p.mistake(line+i, fmt.Sprintf("systemd reads this comment as part of the quoted value that starts on line %d", line))
		}
	}
}

// escape consumes a backslash and the following byte. It returns that byte, or "" at the end of the file.
func (p *parser) escape() string {
	p.take(1)
	switch afterBlanks := strings.TrimLeft(p.rest, blanks); {
	case strings.HasPrefix(afterBlanks, "\r\n"):
		p.mistake(p.line, "a backslash does not continue a line that ends with CRLF; save the file with LF line ends")
	case p.at(blanks) && strings.HasPrefix(afterBlanks, "\n"):
		p.mistake(p.line, "a backslash does not continue the line if a space follows it; remove the space")
	}
	return p.take(1)
}
