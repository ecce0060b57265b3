package health

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestManualHasASectionForEachProblemKind(t *testing.T) {
	sections, kinds := manualSections(t), problemKinds(t)
	for kind := range kinds {
		if sections[kind] == "" {
			t.Errorf("%s does not exist, or is empty", Manual(kind))
		}
	}
	for kind := range sections {
		if !kinds[kind] {
			t.Errorf("%s describes a kind that no problem has", Manual(kind))
		}
	}
}

func TestEachAlertRefersToASectionThatNamesIt(t *testing.T) {
	sections := manualSections(t)
	for _, a := range alerts(t) {
		kind := Kind(a.Labels["problem"])
		if got := a.Annotations["manual"]; got != Manual(kind) {
			t.Errorf("%s: the annotation manual is %q, want %q", a.Alert, got, Manual(kind))
		}
		if !strings.Contains(sections[kind], "`"+a.Alert+"`") {
			t.Errorf("%s does not name the alert %s", Manual(kind), a.Alert)
		}
		if !strings.Contains(sections[kind], "**Fix:**") {
			t.Errorf("%s does not say what to do after the alert %s", Manual(kind), a.Alert)
		}
	}
}

// manualSections returns the third-level sections of manualPage by heading. Consecutive headings share
// the text that follows them.
func manualSections(t *testing.T) map[Kind]string {
	t.Helper()
	sections := make(map[Kind]string)
	var headings []string
	for _, section := range strings.Split(fileText(t, "../../../"+manualPage), "\n### ")[1:] {
		heading, text, _ := strings.Cut(section, "\n")
		headings = append(headings, heading)
		if text == "" {
			continue
		}

		text, _, _ = strings.Cut(text, "\n## ")
		for _, h := range headings {
			sections[Kind(h)] = strings.TrimSpace(text)
		}
		headings = nil
	}
	return sections
}

// problemKinds returns the kinds that have a constant. It adds those that a check lists, that a situation produces,
// or that the source assigns as a literal, because a kind without a constant compiles too.
func problemKinds(t *testing.T) map[Kind]bool {
	t.Helper()
	kinds := declaredKinds(t)
	kinds[plannedKind] = true
	for _, c := range checks {
		for _, kind := range c.kinds {
			kinds[kind] = true
		}
	}

	reported := regexp.MustCompile(`(?m)^(?:note|degraded|down) ([a-z-]+): `)
	for _, m := range reported.FindAllStringSubmatch(fileText(t, "testdata/situations.txt"), -1) {
		kinds[Kind(m[1])] = true
	}

	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	assigned := regexp.MustCompile(`(?m)(?:\bKind: |^\s+p\.Kind[\w., ]* = )"([a-z-]+)"`)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, m := range assigned.FindAllStringSubmatch(fileText(t, file), -1) {
			kinds[Kind(m[1])] = true
		}
	}
	return kinds
}

func fileText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
