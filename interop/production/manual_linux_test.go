package production

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A block is a fenced code block of the manual. If it has a target, HOST:PATH, its lines are
// appended to that file. Otherwise it has commands, each after the prompt "HOST# ".
type block struct {
	target string
	lines  []string
}

// numbered matches the names that stand for each host in turn.
var numbered = regexp.MustCompile(`\b(lookup|queue|nsq|n)N\b`)

// blocks returns the code blocks between a heading of a page and the next heading.
func (s *site) blocks(page, heading string) (found []block) {
	s.t.Helper()
	var inSection, inBlock bool
	var indent string // of the current block
	for line := range strings.Lines(s.read("../docs/" + page)) {
		line = strings.TrimSuffix(line, "\n")
		target, fence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case fence:
			indent, _, _ = strings.Cut(line, "`")
			inBlock = !inBlock
			if inBlock && inSection {
				found = append(found, block{target: target})
			}
		case !inBlock && strings.HasPrefix(line, "#"):
			inSection = strings.TrimLeft(line, "# ") == heading
		case inBlock && inSection:
			found[len(found)-1].lines = append(found[len(found)-1].lines, strings.TrimPrefix(line, indent))
		}
	}
	if len(found) == 0 {
		s.t.Fatalf("docs/%s has no code under the heading %q", page, heading)
	}
	return found
}

// follow runs the blocks under a heading. A block that mentions the host number N is run for one
// host after the other. It omits the lines in omitted, and returns the output of the commands.
func (s *site) follow(page, heading string, omitted ...string) (output string) {
	s.t.Helper()
	s.t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), page, heading)
	s.followed = append(s.followed, page+"#"+heading)
	for _, b := range s.blocks(page, heading) {
		b.lines = slices.DeleteFunc(b.lines, func(line string) bool { return slices.Contains(omitted, line) })
		if !b.isNumbered() {
			output += s.runBlock(b)
			continue
		}
		for n := 1; n <= 3; n++ {
			output += s.runBlock(b.on(n))
		}
	}
	return output
}

func (b block) isNumbered() bool {
	return numbered.MatchString(b.target + " " + strings.Join(b.lines, " "))
}

// on returns b for the hosts with the number n.
func (b block) on(n int) block {
	fill := func(text string) string { return numbered.ReplaceAllString(text, fmt.Sprint("${1}", n)) }
	return block{fill(b.target), strings.Split(fill(strings.Join(b.lines, "\n")), "\n")}
}

// commands returns the lines of b, with the lines of each loop joined.
func (b block) commands() []string {
	return regexp.MustCompile(`(?m)^.*; do\n(?:  .*\n)+done$|^.+$`).FindAllString(strings.Join(b.lines, "\n"), -1)
}

func (s *site) runBlock(b block) (output string) {
	s.t.Helper()
	if name, path, ok := strings.Cut(b.target, ":"); ok {
		s.machines[name].appendTo(path, strings.Join(b.lines, "\n")+"\n")
		return ""
	}
	for _, line := range b.commands() {
		name, command, _ := strings.Cut(line, "# ")
		if s.machines[name] == nil {
			s.t.Fatalf("%q does not start with the prompt of a host", line)
		}
		output += s.machines[name].run(command)
	}
	return output
}

// followAll follows several sections of a page.
func (s *site) followAll(page string, headings ...string) {
	s.t.Helper()
	for _, heading := range headings {
		s.follow(page, heading)
	}
}
