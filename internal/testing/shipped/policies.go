package shipped

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/envfile"
	"nsqraft/internal/units"
)

// A Policy is a default policy in two equivalent forms.
type Policy struct {
	Value policy.Policy // normalized
	Args  []string      // the arguments of "nsqctl policy set", without shell quotes
}

// readPolicies returns the policies that a script sets.
func readPolicies(path string) ([]Policy, error) {
	script, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var policies []Policy
	for line := range strings.Lines(string(script)) {
		line = strings.TrimSpace(line)
		if line == "" || line == "set -e" || line[0] == '#' {
			continue
		}
		arguments, ok := strings.CutPrefix(line, "nsqctl policy set ")
		if !ok {
			return nil, fmt.Errorf("%s: unsupported command %q", path, line)
		}
		args := envfile.Arguments(arguments)
		value, err := parsePolicy(args[0], args[1:])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		policies = append(policies, Policy{value, args})
	}
	return policies, nil
}

func parsePolicy(topic string, flags []string) (p policy.Policy, err error) {
	p.Topic = topic
	for _, flag := range flags {
		switch name, value, _ := strings.Cut(flag, "="); name {
		case "--max-bytes":
			p.MaxBytes, err = units.ParseSize(value)
		case "--max-attempts":
			p.MaxAttempts, err = strconv.Atoi(value)
		case "--dead-letter-topic":
			p.DeadLetterTopic = value
		default:
			err = fmt.Errorf("unsupported flag %s", name)
		}
		if err != nil {
			return p, err
		}
	}
	p = p.Normalized()
	return p, p.Validate()
}
