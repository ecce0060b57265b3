package main

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the text of the results page instead of checking it")

func TestFillReplacesGeneratedBlocks(t *testing.T) {
	r := &report{
		Begun: time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC), Version: "1.2.3", Machine: "2 cores", Sync: "Sync 1 ms", Complete: []string{"a", "b", "d"},
		Rows: []row{
			{Group: "a", What: "first", Ours: "1/s", Ratio: "0.5", Worse: true},
			{Group: "a", What: "detail", Detail: true},
			{Group: "a", What: "skipped", Verdict: notMeasured, Note: "no etcd"},
			{Group: "b", What: "second", Ours: "$1"},
			{Group: "c", What: "from a failed group", Ours: "3/s"},
			{Group: "d", What: "the only row", Verdict: notMeasured, Note: "requires root"},
		},
	}
	const page = "# Title\n<!-- bench: machine -->\n<!-- end -->\n<!-- bench: b,a -->\nold\n<!-- end -->\ntext\n"
	const want = `# Title
<!-- bench: machine -->

Measured on 2026-01-02 with nsqraft 1.2.3. Machine: 2 cores. Sync 1 ms.

<!-- end -->
<!-- bench: b,a -->

| Case | nsqraft | Ratio |
|---|---|---|
| second | $1 |  |
| first | 1/s | **Worse**: 0.5 |

<!-- end -->
text
`
	for _, input := range []string{page, want} {
		var warnings strings.Builder
		if got, err := r.fill(input, nil, &warnings); got != want || err != nil {
			t.Errorf("got %v and:\n%s\nwant:\n%s", err, got, want)
		}
		if !strings.Contains(warnings.String(), "no etcd") {
			t.Errorf("the warnings lack the omitted row:\n%s", &warnings)
		}
	}

	const incomplete = "<!-- bench: a,c -->\nold\n<!-- end -->\n<!-- bench: d -->\nold\n<!-- end -->\n"
	if _, err := r.fill(page+incomplete, nil, io.Discard); err == nil || !strings.Contains(err.Error(), "-merge -rows=c,d") {
		t.Errorf("got %v, want an error that names the groups without results", err)
	}
}

func TestFillOfSomeGroupsKeepsTheOtherTablesAndDatesItsOwn(t *testing.T) {
	r := &report{
		Begun: time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC), Version: "1.2.3", Complete: []string{"a/x", "b"},
		Rows: []row{{Group: "a/x", What: "first", Ours: "1/s"}, {Group: "b", What: "second", Ours: "2/s"}},
	}
	const others = "<!-- bench: machine -->\nold\n<!-- end -->\n<!-- bench: b,c -->\nold\n<!-- end -->\n"
	const page = others + "<!-- bench: a/x -->\nold\n<!-- end -->\n"
	const want = others + `<!-- bench: a/x -->

| Case | nsqraft |
|---|---|
| first | 1/s |

This table was measured on 2026-01-02 with nsqraft 1.2.3.

<!-- end -->
`
	if got, err := r.fill(page, []string{"a/x"}, io.Discard); got != want || err != nil {
		t.Errorf("got %v and:\n%s\nwant:\n%s", err, got, want)
	}
	if _, err := r.fill(page, []string{"b"}, io.Discard); err == nil {
		t.Error("a table was replaced although one of its groups has no results")
	}
}

func TestPageHasEveryGroup(t *testing.T) {
	pages := readPage(t, "../"+pagePath) + resultsTemplate
	var got []string
	for _, block := range generated.FindAllStringSubmatch(pages, -1) {
		got = append(got, strings.Split(block[1], ",")...)
	}
	want := []string{"machine"}
	for _, g := range groups {
		want = append(want, g.name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the pages have blocks for %v; want %v", got, want)
	}
}

func TestResultsPageIsCurrent(t *testing.T) {
	const path = "../" + resultsPath
	want := resultsPage(readPage(t, path))
	if *update {
		writePage(t, path, want)
	}
	if readPage(t, path) != want {
		t.Errorf("the results page differs from results.md.tmpl; run %s", updateResultsText)
	}
}

func TestPublishWritesBothPagesAndKeepsOtherResults(t *testing.T) {
	r := &report{
		Complete: []string{"idle", "copies", "resync"},
		Rows:     []row{{Group: "idle", What: "new idle"}, {Group: "copies", What: "new copies"}, {Group: "resync", What: "new resync"}},
	}
	dir := filepath.Join(t.TempDir(), "interop")
	if err := r.write(dir, "bench"); err != nil {
		t.Fatal(err)
	}

	t.Chdir(dir)
	old := func(group string) string { return "<!-- bench: " + group + " -->\nold " + group + "\n<!-- end -->\n" }
	writePage(t, pagePath, old("idle"))
	writePage(t, resultsPath, "edited by hand\n"+old("copies")+old("resync"))
	writePage(t, readmePath, "")

	if err := publishResults(&options{out: dir}); err == nil || readPage(t, pagePath) != old("idle") {
		t.Fatalf("publishing all groups returned %v; want an error and no change, because most have no results", err)
	}
	if err := publishResults(&options{out: dir, rows: "idle,copies"}); err != nil {
		t.Fatal(err)
	}

	pages := readPage(t, pagePath) + readPage(t, resultsPath)
	for text, want := range map[string]int{
		"# Benchmark results": 1, "new idle": 1, "new copies": 1, "old resync": 1,
		"edited by hand": 0, "old idle": 0, "old copies": 0, "new resync": 0,
	} {
		if got := strings.Count(pages, text); got != want {
			t.Errorf("the pages contain %q %d times, want %d", text, got, want)
		}
	}
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writePage(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
