package wire

import "strings"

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
