package env

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/escape"
)

// placeholders lists the placeholders that a command may contain. A new one needs a hyphen, so that it
// cannot match a shell variable such as ${host} in an existing command.
var placeholders = []string{
	"{node}", "{http}", "{tcp}", "{other}",
	"{node-host}", "{node-daemon}", "{other-host}", "{fault-kind}", "{fault-percent}", "{fault-ms}",
}

// A subject is what one fault command applies to.
type subject struct {
	fault  Fault
	node   Node
	daemon string // the result of daemonOf for node
	other  Node   // the receiver of a directed fault, and otherwise the zero value
}

// daemonOf returns the program of the named node of e: nsqd or nsqlookupd.
func daemonOf(e Env, name string) string {
	if slices.Contains(namesOf(e.NSQDs()), name) {
		return "nsqd"
	}
	return "nsqlookupd"
}

// fill replaces the placeholders in command with shell-quoted values. more has further pairs of a
// placeholder and its replacement.
func (s subject) fill(command string, more ...string) string {
	pairs := []string{
		"{node}", escape.Shell(s.node.Name),
		"{http}", escape.Shell(s.node.HTTP),
		"{tcp}", escape.Shell(s.node.TCP),
		"{other}", escape.Shell(s.other.Name),
		"{node-host}", escape.Shell(hostOf(s.node)),
		"{node-daemon}", escape.Shell(s.daemon),
		"{other-host}", escape.Shell(hostOf(s.other)),
		"{fault-kind}", escape.Shell(string(s.fault.Kind)),
		"{fault-percent}", strconv.Itoa(s.fault.Percent),
		"{fault-ms}", strconv.FormatInt(s.fault.Amount.Milliseconds(), 10),
	}
	return strings.NewReplacer(append(pairs, more...)...).Replace(command)
}

// hostOf returns the host in n's HTTP address, without brackets, or "" if n has no valid address.
func hostOf(n Node) string {
	u, err := url.Parse(n.URL())
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// checkCommand rejects an empty command, an unclosed quote, and a placeholder inside quotes,
// which quoting cannot make safe. more are placeholders besides the common ones.
func checkCommand(command string, more ...string) error {
	if strings.TrimSpace(command) == "" {
		return errors.New("the command is empty")
	}
	for i := range command {
		for _, p := range slices.Concat(placeholders, more) {
			if strings.HasPrefix(command[i:], p) && endsInQuotes(command[:i]) {
				return fmt.Errorf("%s must not be inside quotes, because nsqdrill quotes its value", p)
			}
		}
	}
	if endsInQuotes(command) {
		return errors.New("a quote is not closed")
	}
	return nil
}

// endsInQuotes reports whether a quote is open at the end of a shell command.
func endsInQuotes(command string) bool {
	var open rune // the quote that is open
	escaped := false
	for _, c := range command {
		switch {
		case escaped:
			escaped = false
		case c == '\\' && open != '\'':
			escaped = true
		case c == open:
			open = 0
		case open == 0 && (c == '\'' || c == '"'):
			open = c
		}
	}
	return open != 0
}
