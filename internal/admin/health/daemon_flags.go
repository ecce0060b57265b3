package health

import (
	"fmt"

	"nsqraft/internal/admin/format"
)

// ignoredFlags reports the flags that a daemon was given without an effect. subject has the fields that identify it.
func (e *evaluation) ignoredFlags(subject Problem, daemon string, names []string) {
	if len(names) == 0 {
		return
	}
	flags := make([]string, len(names))
	for i, name := range names {
		flags[i] = "--" + name
	}

	p := subject
	p.Kind = KindFlagsIgnored
	p.Severity = Degraded
	p.What = fmt.Sprintf("%s has ignored %s.", daemon, format.List(flags))
	p.Why = "Flags have no effect after an argument that is not a flag, or after an unclosed quote."
	p.Do = "Correct its command line or its file in /etc/default, and restart it. `nsqctl config check` finds the mistake in that file."
	e.add(p)
}
