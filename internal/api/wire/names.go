package wire

import (
	"regexp"
	"slices"
	"strings"
)

const (
	maxName         = 64
	ephemeralSuffix = "#ephemeral"
)

// ValidTopic reports whether name is a valid topic name: one or more characters of
// [.a-zA-Z0-9_-], optionally followed by #ephemeral, and at most 64 characters in total.
func ValidTopic(name string) bool { return validName(name) }

// ValidChannel reports whether name is a valid channel name. The rule is the same as for
// topics.
func ValidChannel(name string) bool { return validName(name) }

// Ephemeral reports whether name denotes an ephemeral topic or channel, which is deleted when
// it is no longer used. It does not validate name.
func Ephemeral(name string) bool { return strings.HasSuffix(name, ephemeralSuffix) }

var displayChannel = regexp.MustCompile(`^(tail\d{6}|(nsqctl|nsqadmin-peek)-[0-9a-f]{8})#ephemeral$`)

// DisplayChannel reports whether name is one that nsq_tail, nsqctl or nsqadmin generates to display a topic's
// messages. Upstream's nsq_tail generates the same names. nsqd gives such a channel only copies of messages.
func DisplayChannel(name string) bool { return Ephemeral(name) && displayChannel.MatchString(name) }

// NameArguments returns the arguments of a suggested nsqctl command: the names, followed by flags. A name that
// starts with a hyphen would be read as a flag, so the order is then flags, "--" and the names. It omits empty
// strings. It quotes nothing, but a name may be in single quotes.
func NameArguments(flags string, names ...string) string {
	words := slices.Concat(names, []string{flags})
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(strings.TrimPrefix(name, "'"), "-") }) {
		words = slices.Concat([]string{flags, "--"}, names)
	}
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

func validName(name string) bool {
	if len(name) > maxName {
		return false
	}
	base := strings.TrimSuffix(name, ephemeralSuffix)
	for i := range len(base) {
		c := base[i]
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c == '.', c == '_', c == '-':
		default:
			return false
		}
	}
	return base != ""
}
