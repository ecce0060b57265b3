package check

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func fileText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func manualPage(t *testing.T) string {
	t.Helper()
	return fileText(t, "../../../docs/getting-started/kubernetes.md")
}

// codeBlock returns the page's code block that starts with start.
func codeBlock(t *testing.T, start string) string {
	t.Helper()
	block := regexp.MustCompile("(?s)```[a-z]*\n(" + regexp.QuoteMeta(start) + ".*?)```").FindStringSubmatch(manualPage(t))
	if block == nil {
		t.Fatalf("the page has no code block that starts with %q", start)
	}
	return block[1]
}

// rename adapts the page's object names, which are those of the chart, to f.
func (f form) rename(text string) string { return strings.ReplaceAll(text, chart.prefix, f.prefix) }

// documentedCommands returns the page's kubectl exec commands: for each, the line, the pod and the command.
func documentedCommands(t *testing.T, f form) [][]string {
	t.Helper()
	commands := regexp.MustCompile(`(?m)^kubectl -n `+namespace+` exec (\S+) -- (.*)$`).FindAllStringSubmatch(f.rename(manualPage(t)), -1)
	if len(commands) == 0 {
		t.Error("the page has no command for a pod")
	}
	return commands
}
