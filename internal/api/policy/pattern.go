package policy

import (
	"errors"
	"fmt"
	"strings"

	"nsqraft/internal/api/wire"
)

// MatchPattern reports whether pattern, which is a topic name or a prefix followed by "*", matches
// topic. Policies and topic permissions share this syntax.
func MatchPattern(pattern, topic string) bool {
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	return topic == pattern || (isPrefix && strings.HasPrefix(topic, prefix))
}

// ValidatePattern returns an error unless pattern is a topic name or a prefix followed by "*".
func ValidatePattern(pattern string) error {
	switch prefix := strings.TrimSuffix(pattern, "*"); {
	case pattern == "":
		return errors.New("a topic or pattern is required")
	case strings.Contains(prefix, "*"):
		return fmt.Errorf("pattern %q has a * before its end; only prefixes such as 'logs.*' are supported", pattern)
	case prefix != "" && !wire.ValidTopic(prefix):
		return fmt.Errorf("%q is not a topic or pattern; %s", pattern, nameRule)
	}
	return nil
}
