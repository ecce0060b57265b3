package env

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/cli/suggest"
)

var (
	// bracedWord also matches a shell's ${name} and curl's %{name}, so that they can be skipped.
	bracedWord = regexp.MustCompile(`[$%]?\{[A-Za-z][\w-]*\}`)
	// networkTool matches programs that change the network of the namespace in which they run.
	networkTool = regexp.MustCompile(`(?:^|[\s;&|(/'"])(ip6?tables|nft|tc)\s`)
)

// PlaceholderWarnings returns a warning for each word of a fault command that looks like a
// placeholder, but reaches the shell unchanged.
func PlaceholderWarnings(kind Kind, command string) (warnings []string) {
	known := placeholders
	if kind == Custom {
		known = slices.Concat(known, localPlaceholders)
	}

	for _, at := range bracedWord.FindAllStringIndex(command, -1) {
		word := command[at[0]:at[1]]
		if word[0] != '{' || slices.Contains(known, word) {
			continue
		}
		warning := word + " is not a placeholder, and reaches the shell unchanged; "
		near := nearestPlaceholder(word, known)
		switch {
		case near >= 0:
			warnings = append(warnings, warning+"did you mean "+known[near]+"?")
		case !endsInQuotes(command[:at[0]]): // in quotes, it may belong to an awk or jq program
			warnings = append(warnings, warning+"the placeholders are "+strings.Join(known, ", "))
		}
	}
	return warnings
}

// nearestPlaceholder returns the index of the placeholder in known that word resembles most, or -1.
func nearestPlaceholder(word string, known []string) int {
	word = strings.ToLower(word)
	misspelt := func(p string) bool { return suggest.Typo(word, p) }
	lacksPrefix := func(p string) bool { return strings.HasSuffix(p, "-"+word[1:]) }
	hasOtherEnding := func(p string) bool { return strings.HasPrefix(word, p[:strings.IndexAny(p, "-}")]) }
	for _, resembles := range []func(string) bool{misspelt, lacksPrefix, hasOtherEnding} {
		if i := slices.IndexFunc(known, resembles); i >= 0 {
			return i
		}
	}
	return -1
}

// NetworkWarning returns a warning if the begin command is likely to change the network of this
// host instead of that of a target in e, and otherwise "".
func (c Commands) NetworkWarning(e Env) string {
	tool := networkTool.FindStringSubmatch(c.Begin)
	_, local := e.(*Processes)
	if tool == nil || !local || (e.Name() == "netns" && strings.Contains(c.Begin, "nsenter")) {
		return ""
	}
	return fmt.Sprintf("%s changes the network of this host; "+
		"to affect only the target, use --env=netns and: nsenter -t {pid} -n %[1]s ...", tool[1])
}
