package drill

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"text/template"
	"time"

	"nsqraft/internal/drill/history"
)

var update = flag.Bool("update", false, "write docs/reference/drills.md instead of checking it")

func TestDocsHaveEveryDrill(t *testing.T) {
	const (
		page       = "../../docs/reference/drills.md"
		source     = "testdata/drills.md.tmpl"
		regenerate = "go test ./internal/drill -run TestDocsHaveEveryDrill -update"
	)
	layout, err := template.New("drills.md.tmpl").Funcs(template.FuncMap{
		"table": drillTable,
		"smoke": func() string { return "`" + strings.Join(smoke, "`, `") + "`" },
	}).ParseFiles(source)
	if err != nil {
		t.Fatal(err)
	}

	var want strings.Builder
	fmt.Fprintf(&want, "<!-- Generated from internal/drill/%s; do not edit. To update: %s -->\n\n", source, regenerate)
	if err := layout.Execute(&want, nil); err != nil {
		t.Fatal(err)
	}
	for _, d := range Catalogue {
		if n := strings.Count(want.String(), "\n| `"+d.Name+"` |"); n != 1 {
			t.Errorf("%s lists the drill %s %d times, want once", source, d.Name, n)
		}
	}

	if *update {
		if err := os.WriteFile(page, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want.String() {
		t.Errorf("docs/reference/drills.md is stale; run %s", regenerate)
	}
}

// drillTable returns a Markdown table of the named drills and their bounds.
func drillTable(names ...string) (string, error) {
	formatBound := func(d time.Duration, after string) string {
		if d == 0 {
			return ""
		}
		return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) + " s" + after
	}

	lines := []string{"| Drill | Fault and expected result | Maximum write outage | Maximum leader changes |", "|---|---|---|---|"}
	for _, name := range names {
		d := Named(name)
		if d == nil {
			return "", fmt.Errorf("unknown drill %s", name)
		}

		b, _ := history.BoundOf(name)
		leaders := ""
		if b.LeaderChanges >= 0 {
			leaders = strconv.Itoa(b.LeaderChanges)
		}
		outage := formatBound(b.WriteGap, "") + formatBound(b.Recovery, " after the fault")
		lines = append(lines, fmt.Sprintf("| `%s` | %s | %s | %s |", name, d.Explain, outage, leaders))
	}
	return strings.Join(lines, "\n"), nil
}
