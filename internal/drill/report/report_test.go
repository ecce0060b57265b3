package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"golang.org/x/net/html"

	"nsqraft/internal/drill/history"
)

// hostileReport returns a report with the hostile string in every name and text.
func hostileReport() *Report {
	run := smallRun()
	run.Header = history.Header{ID: hostile, Length: run.Header.Length, Profile: hostile, Command: hostile, Against: hostile, Env: hostile,
		Nodes: run.Header.Nodes, NSQDs: []string{hostile}, Versions: map[string]string{hostile: hostile}, Machine: map[string]string{hostile: hostile}, Skipped: map[string]string{hostile: hostile}}
	run.Faults[0].Kind, run.Faults[0].Note, run.Faults[0].Detail, run.Faults[0].Target = hostile, hostile, hostile, "n1,"+hostile
	r := &Report{Run: run, Broken: hostile, Previous: &JSON{Schema: schema}}
	for _, s := range []history.Status{history.Holds, history.Violated, history.Missed, history.Inconclusive, history.NotTested, hostile} {
		c := history.Claim{ID: hostile + string(s), Title: hostile, Bound: hostile, Observed: hostile, Status: s, Evidence: hostile, Picture: "javascript:alert(1)"}
		if s == history.Violated || s == history.Missed {
			c.Violations = []string{"lost: " + hostile + " of <script>alert(1)</script>\"'`|*_ at 0.700s", hostile}
		}
		r.Claims = append(r.Claims, c)
		r.Previous.Claims = append(r.Previous.Claims, history.Claim{ID: c.ID})
	}
	r.Baseline = &Report{Run: smallRun(), Claims: r.Claims}
	return r
}

// writeReport writes a report and returns the contents of its files by name.
func writeReport(t *testing.T, r *Report) map[string]string {
	t.Helper()
	dir := t.TempDir()
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for _, name := range []string{"report.html", "report.json", "report.md", "junit.xml"} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = string(content)
	}
	return files
}

func TestHostileNamesAreEscaped(t *testing.T) {
	r := hostileReport()
	files := writeReport(t, r)
	var printed bytes.Buffer
	r.Print(&printed)
	files["the terminal"] = printed.String()
	for name, content := range files {
		if name == "report.json" {
			continue // read by programs, so names are unchanged
		}
		for _, c := range content {
			if c != '\n' && (unicode.IsControl(c) || c == '\u202e') {
				t.Errorf("%s has the character %U", name, c)
				break
			}
		}
	}
	for line := range strings.Lines(files["report.md"]) {
		if strings.Contains(line, "<") && !strings.HasPrefix(line, "    ") { // an indented line is a code block
			t.Errorf("report.md contains an HTML element: %s", line)
		}
	}
	checkInert(t, files["report.html"])
}

// checkInert fails the test if a page contains scripts, external resources or absolute links.
func checkInert(t *testing.T, page string) {
	t.Helper()
	z := html.NewTokenizer(strings.NewReader(page))
	for {
		kind := z.Next()
		if kind == html.ErrorToken {
			if !errors.Is(z.Err(), io.EOF) {
				t.Fatal(z.Err())
			}
			return
		}
		token := z.Token()
		if kind != html.StartTagToken && kind != html.SelfClosingTagToken {
			continue
		}
		switch token.Data {
		case "script", "img", "link", "iframe", "object", "embed", "base", "form":
			t.Errorf("the page contains <%s>", token.Data)
		}
		for _, a := range token.Attr {
			if strings.HasPrefix(a.Key, "on") || a.Key == "src" || a.Key == "style" {
				t.Errorf("<%s> has %s=%q", token.Data, a.Key, a.Val)
			}
			if a.Key == "href" && (strings.Contains(a.Val, ":") || strings.HasPrefix(a.Val, "/")) {
				t.Errorf("<%s> links to %q, want a relative link", token.Data, a.Val)
			}
		}
	}
}

// The page has all sections and loads no external resources.
func TestPageIsCompleteAndSelfContained(t *testing.T) {
	run := sampleRun()
	r := &Report{Run: run, Claims: claimsOf(run), Baseline: stock(), Broken: "the cluster did not recover",
		Previous: &JSON{Schema: schema, Claims: []history.Claim{{ID: "messages/delivered", Status: history.Violated}}}}
	page := writeReport(t, r)["report.html"]
	checkInert(t, page)
	for _, want := range []string{
		"Safety violated", verdictText(r), facts(r, r.document()), "The run did not finish normally", "Upstream NSQ, same drills and seed",
		"porcupine-topic-orders.html", "Related calls and log lines: topic orders, producer 10.0.0.2:4150", "E_NO_LEADER", "candidate in term",
		"Inconclusive invariants", "Timeline of upstream NSQ", "no effect observed", "leader-kill", "reads/honest-age",
		"needs CAP_NET_ADMIN", "nsqdrill run --profile=standard --seed=7", "Changes since the last run", "1.2 ms", "n2 was leader in term 2 for",
	} {
		if !strings.Contains(page, html.EscapeString(want)) && !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	for _, not := range []string{"http://", "https://", "url(", "@import", "ZgotmplZ"} {
		if strings.Contains(page, not) {
			t.Errorf("the page contains %q", not)
		}
	}
}

func TestEmptyRunHasAReport(t *testing.T) {
	r := &Report{Run: &history.Run{}}
	files := writeReport(t, r)
	if !strings.Contains(files["report.html"], "no invariant was tested") {
		t.Error("report.html does not say that nothing was tested")
	}
	r.Print(io.Discard)
}

func TestTenMinuteReportIsAtMost2MB(t *testing.T) {
	run := repeated(sampleRun(), 8)
	r := &Report{Run: run, Claims: claimsOf(run), Baseline: stock()}
	page, err := r.html()
	if err != nil {
		t.Fatal(err)
	}
	if len(page) > 2_000_000 {
		t.Errorf("report.html for %v with %d calls and %d faults has %d bytes, want at most 2 MB", run.Header.Length, len(run.Ops), len(run.Faults), len(page))
	}
	t.Logf("%d bytes for %v, %d ops, %d faults", len(page), run.Header.Length, len(run.Ops), len(run.Faults))
}

// repeated returns a run that is n times as long. Each repetition has its own drill names.
func repeated(run *history.Run, n int) *history.Run {
	long := &history.Run{Header: run.Header}
	long.Header.Length *= time.Duration(n)
	for i := range n {
		later := time.Duration(i) * run.Header.Length
		for _, op := range run.Ops {
			op.Call, op.Return = op.Call+later, op.Return+later
			long.Ops = append(long.Ops, op)
		}
		for _, s := range run.Samples {
			s.At += later
			long.Samples = append(long.Samples, s)
		}
		for _, f := range run.Faults {
			f.ID, f.Drill = len(long.Faults)+1, fmt.Sprintf("%s-%d", f.Drill, i)
			f.Begin, f.Began, f.End, f.Healed = f.Begin+later, f.Began+later, f.End+later, f.Healed+later
			long.Faults = append(long.Faults, f)
		}
	}
	return long
}

// TestJSONSchemaIsCompatible compares the fields of report.json with testdata/schema-1.txt. Fields may be added,
// but not removed or given another type.
func TestJSONSchemaIsCompatible(t *testing.T) {
	fields := make(map[string]string)
	describe(fields, "", reflect.TypeFor[JSON]())
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		fmt.Fprintf(&b, "%s %s\n", name, fields[name])
	}
	name := fmt.Sprintf("schema-%d.txt", schema)
	before, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(before)) {
		if !strings.Contains("\n"+b.String(), "\n"+line) {
			t.Fatalf("a field of schema %d was removed or changed its type: %s", schema, line)
		}
	}
	golden(t, name, b.String())

	var got map[string]any
	if err := json.Unmarshal([]byte(writeReport(t, hostileReport())["report.json"]), &got); err != nil {
		t.Fatal(err)
	}
	if got["schema"] != float64(schema) {
		t.Errorf("schema %v, want %d", got["schema"], schema)
	}
	for _, list := range []string{"claims", "drills", "episodes", "faults", "leaders", "calls"} {
		if all, ok := got[list].([]any); !ok || len(all) == 0 {
			t.Errorf("%s = %v, want a non-empty list", list, got[list])
		}
	}
}

func describe(fields map[string]string, prefix string, typ reflect.Type) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		if typ.Kind() == reflect.Slice {
			prefix += "[]"
		}
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct || typ == reflect.TypeFor[time.Time]() {
		fields[prefix] = typ.String()
		return
	}
	if prefix != "" && typ == reflect.TypeFor[JSON]() {
		fields[prefix] = "this"
		return
	}
	for i := range typ.NumField() {
		name, _, _ := strings.Cut(typ.Field(i).Tag.Get("json"), ",")
		if name == "-" {
			continue
		}
		describe(fields, strings.TrimPrefix(prefix+"."+name, "."), typ.Field(i).Type)
	}
}

func TestReadPrevious(t *testing.T) {
	dir := t.TempDir()
	if ReadPrevious(dir) != nil {
		t.Error("ReadPrevious returned a run for an empty directory, want nil")
	}
	for _, content := range []string{"", "{", "[]", `{"schema": 2}`, `{"schema": 1, "claims": 7}`} {
		if err := os.WriteFile(filepath.Join(dir, jsonName), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if ReadPrevious(dir) != nil {
			t.Errorf("ReadPrevious accepted %q, want nil", content)
		}
	}
	run := sampleRun()
	first := &Report{Run: run, Claims: claimsOf(run)}
	if err := first.Write(dir); err != nil {
		t.Fatal(err)
	}
	second := &Report{Run: run, Claims: claimsOf(run)[:3], Previous: ReadPrevious(dir)}
	second.Claims[2].Status = history.Violated
	if got := second.document().Changes; len(got) != 1 || got[0].Subject != "registry/no-lost-registration" || !got[0].Worse {
		t.Errorf("changes %+v, want only registry/no-lost-registration, as worse", got)
	}
}

func TestWriteErrorNamesEachFile(t *testing.T) {
	err := (&Report{Run: &history.Run{}}).Write(filepath.Join(t.TempDir(), "none"))
	if err == nil || !strings.Contains(err.Error(), "report.html") || !strings.Contains(err.Error(), "junit.xml") {
		t.Errorf("got %v, want an error that names each file", err)
	}
}

func TestJUnit(t *testing.T) {
	r := hostileReport()
	r.Claims = append(r.Claims, history.Claim{ID: "drill/leader-kill/writes", Title: "Writes continue.", Status: history.Holds, Took: 0.5})
	var got suites
	if err := xml.Unmarshal([]byte(writeReport(t, r)["junit.xml"]), &got); err != nil {
		t.Fatal(err)
	}
	s := got.Suite
	if s.Tests != 8 || len(s.Cases) != 8 || s.Failures != 2 || s.Errors != 2 || s.Skipped != 1 || got.Failures != s.Failures {
		t.Errorf("%d tests in %d cases, %d failures, %d errors, %d skipped; want 8, 8, 2, 2, 1", s.Tests, len(s.Cases), s.Failures, s.Errors, s.Skipped)
	}
	if c := s.Cases[1]; c.Failure == nil || c.Failure.Type != "violated" || !strings.Contains(c.Failure.Text, "lost: ") {
		t.Errorf("case of a violated invariant: %+v, want a failure of type violated", c)
	}
	if c := s.Cases[6]; c.Class != "nsqdrill.drill" || c.Name != "leader-kill/writes" || c.Time != "0.500" || c.Failure != nil {
		t.Errorf("case of an invariant that holds: %+v, want leader-kill/writes passed in 0.500 s", c)
	}
}

func TestPrint(t *testing.T) {
	run := sampleRun()
	var b bytes.Buffer
	(&Report{Run: run, Claims: claimsOf(run), Baseline: stock(), Broken: "aborted"}).Print(&b)
	for _, want := range []string{
		"violated      linear/topic", "holds         drill/leader-kill/writes", "  power-cut: needs CAP_SYS_ADMIN\n",
		"The run did not finish normally: aborted\n", "Upstream NSQ, with the same drills and seed: 7 drills injected faults",
		"\nSafety is violated: ", "To repeat this run:\n  nsqdrill run --profile=standard --seed=7\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, b.String())
		}
	}
}

func TestPrintCountsUntestedInvariants(t *testing.T) {
	r := &Report{Run: smallRun(), Claims: []history.Claim{
		{ID: "tested/one", Status: history.Holds},
		{ID: "omitted/one", Status: history.NotTested},
		{ID: "omitted/two", Status: history.NotTested},
	}}
	var b strings.Builder
	r.Print(&b)
	if out := b.String(); !strings.Contains(out, "tested/one") || strings.Contains(out, "omitted/") || !strings.Contains(out, "\n2 invariants") {
		t.Errorf("want the tested invariant, and only the number of the others:\n%s", out)
	}

	files := writeReport(t, r)
	for _, name := range []string{"report.html", "report.json"} {
		if !strings.Contains(files[name], "omitted/two") {
			t.Errorf("%s lacks an untested invariant", name)
		}
	}
}

// An excerpt has the calls that involve the names in a violation, close to its time.
func TestExcerptSelectsRelatedCalls(t *testing.T) {
	op := func(kind history.Kind, topic, producer string, at time.Duration) history.Op {
		return history.Op{Kind: kind, Client: 1, Node: "n1", Topic: topic, Producer: producer, Call: at, Return: at + ms, Outcome: history.Done}
	}
	run := &history.Run{Header: history.Header{Nodes: []string{"n1"}}, Ops: []history.Op{
		op(history.Connect, "", "10.0.0.1:4150", 0),
		op(history.Connect, "", "10.0.0.2:4150", 0),
		op(history.Register, "a", "10.0.0.1:4150", ms),
		op(history.Register, "a", "10.0.0.2:4150", ms),
		op(history.Register, "b", "10.0.0.1:4150", ms),
		op(history.CreateChannel, "a", "", 2*ms),
		op(history.Publish, "a", "", 2*ms),
	}}
	run.Ops[6].Message = "m-1"
	for at := time.Second; at < 5*time.Second; at += 100 * ms {
		run.Ops = append(run.Ops, op(history.Lookup, "a", "", at))
	}
	f := newFinder(run, newNodeLogs(t.TempDir(), run.Header.Started))
	got := f.about("lost: 10.0.0.1:4150 of a, registered at 0.001s by n1, is not there at 4.000s in the end", false)
	if got == nil {
		t.Fatal("no excerpt for the violation")
	}
	var calls []string
	for _, l := range got.Lines {
		calls = append(calls, l.What)
	}
	for what, n := range map[string]int{"connect of 10.0.0.1:4150": 1, "register a of 10.0.0.1:4150": 1, "create channel a": 1, "lookup a": maxOfAKind} {
		if c := len(slices.DeleteFunc(slices.Clone(calls), func(s string) bool { return s != what })); c != n {
			t.Errorf("%q occurs %d times, want %d: %q", what, c, n, calls)
		}
	}
	if len(calls) != 3+maxOfAKind {
		t.Errorf("%d calls, want %d: %q", len(calls), 3+maxOfAKind, calls)
	}
	if !slices.ContainsFunc(got.Lines, func(l line) bool { return l.At == "4.000 s" }) {
		t.Error("the excerpt lacks the lookup at 4 s")
	}
	if got := f.about("lost: m-1 of a, acknowledged by n1 at 0.003s, never reached channel c", false); len(got.Lines) != 1 || got.Lines[0].What != "publish a message m-1" {
		t.Errorf("excerpt for a message: %+v, want only its publish", got)
	}
	if got := f.about("fault 3 at 12.000s: no write for 1.200s", false); got != nil {
		t.Errorf("excerpt for a violation without names: %+v, want nil", got)
	}
}

// An excerpt includes, in time order, the log lines that mention the violation's names. It also
// includes lines from that time that concern no client.
func TestExcerptIncludesLogLines(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, logsDir), 0o755); err != nil {
		t.Fatal(err)
	}
	started := time.Date(2026, 1, 2, 3, 4, 5, 500_000_000, time.FixedZone("", 3600))
	var text strings.Builder
	log := func(at time.Duration, words string) {
		fmt.Fprintf(&text, "[nsqlookupd] %s %s\n", started.Add(at).Format(logStamp), words)
	}
	log(time.Second, "INFO: raft: long before")
	log(7*time.Second, "INFO: DB: client(127.0.0.1:1) UNREGISTER category:topic key:a")
	text.WriteString("goroutine 1 [running]:\n")
	log(9900*ms, "WARNING: raft: heartbeat timeout reached")
	log(9950*ms, "INFO: DB: client(127.0.0.1:2) REGISTER category:topic key:b")
	log(3610*time.Second, "INFO: raft: the clock has jumped")
	log(10500*ms, "INFO: raft: entering leader state")
	log(13*time.Second, "INFO: raft: long after")
	if err := os.WriteFile(filepath.Join(dir, logsDir, "n1.log"), []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	run := &history.Run{Header: history.Header{Nodes: []string{"n1", "n2"}, Started: started}, Ops: []history.Op{
		{Kind: history.Lookup, Client: 1, Node: "n1", Topic: "key:a", Call: 10 * time.Second, Return: 10 * time.Second, Outcome: history.Done},
	}}
	f := newFinder(run, newNodeLogs(dir, started))
	got := f.about("lost alive: n1 and n2 lack p of key:a at 10.000s", false)
	if got == nil {
		t.Fatal("no excerpt for the violation")
	}
	var lines []string
	for _, l := range got.Lines {
		lines = append(lines, l.At+" "+l.What+" "+l.Outcome)
	}
	want := []string{
		"7.000 s log INFO: DB: client(127.0.0.1:1) UNREGISTER category:topic key:a",
		"9.900 s log WARNING: raft: heartbeat timeout reached",
		"10.000 s lookup key:a ok",
		"10.500 s log INFO: raft: entering leader state",
	}
	if !slices.Equal(lines, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(lines, "\n"), strings.Join(want, "\n"))
	}
}

// A violation has a command that repeats its drill in the same environment.
func TestReproduceCommandRepeatsTheDrill(t *testing.T) {
	run := sampleRun()
	run.Header.Command = "nsqdrill run --profile=standard --env=netns '--exec-begin=kill=ssh {node} kill' --against=both --seed=7"
	rest := " --times=10 --env=netns '--exec-begin=kill=ssh {node} kill' --seed=7"
	for _, c := range []struct {
		claim history.Claim
		want  string
	}{
		{history.Claim{ID: "drill/leader-kill/writes"}, "nsqdrill run leader-kill" + rest},
		{history.Claim{ID: "available/lookups", Violations: []string{"failed: a lookup, during fault 3 (isolate of n2)"}}, "nsqdrill run leader-isolated" + rest},
		{history.Claim{ID: "registry/no-phantom", Violations: []string{"phantom: n2 shows a at 20.000s"}}, "nsqdrill run follower-pause" + rest},
		{history.Claim{ID: "registry/no-phantom", Violations: []string{"phantom: n2 shows a at 1.000s"}}, ""},
	} {
		if got := reproduceCommand(run, drillOf(run, c.claim)); got != c.want {
			t.Errorf("%s %q: %q, want %q", c.claim.ID, c.claim.Violations, got, c.want)
		}
	}
}

func TestCommandOfAWrapperIsPrintedOnce(t *testing.T) {
	const wrapper = "drill.sh '/a run/inventory.yml' run "
	run := sampleRun()
	run.Header.Command = wrapper + "--yes-break-it --seed=7"
	if got, want := reproduceCommand(run, "kill-all"), wrapper+"kill-all --times=10 --yes-break-it --seed=7"; got != want {
		t.Errorf("the reproduction is %q, want %q", got, want)
	}

	var b strings.Builder
	(&Report{Run: run, Claims: []history.Claim{
		{ID: "drill/leader-kill/writes", Status: history.Missed}, {ID: "drill/kill-all/writes", Status: history.Missed},
	}}).Print(&b)
	if out := b.String(); strings.Count(out, wrapper) != 1 || !strings.Contains(out, "  drill: kill-all\n") {
		t.Errorf("want one command, and the drill of each failure:\n%s", out)
	}
}

func TestCommandIsNeverCut(t *testing.T) {
	long := "'--exec-begin=kill=ssh  -o '\\''a b'\\''\t" + strings.Repeat("x", 2*longestText) + "'"
	run := sampleRun()
	run.Header.Command = "nsqdrill run " + long + " --seed=7"
	r := &Report{Run: run, Claims: claimsOf(run)}
	var printed strings.Builder
	r.Print(&printed)
	files := writeReport(t, r)
	for name, text := range map[string]string{
		"the terminal": printed.String(), "report.md": files["report.md"], "the reproduction": reproduceCommand(run, "leader-kill"),
		"report.html": html.UnescapeString(files["report.html"]), "junit.xml": html.UnescapeString(files["junit.xml"]),
	} {
		if !strings.Contains(text, long+" --seed=7") {
			t.Errorf("%s lacks the whole command", name)
		}
	}
}

// Numbers from package history are formatted like the rest of the report.
func TestFormatMeasurement(t *testing.T) {
	for got, want := range map[string]string{
		formatMeasurement("≤ 0.250s"):                                                                 "≤ 250 ms",
		formatMeasurement("p50 0.478s, p99 0.516s, max 1.516s of 12345"):                              "p50 478 ms, p99 516 ms, max 1.5 s of 12,345",
		formatMeasurement("at most 1; time to a new leader: p50 0.862s, p99 0.862s, max 0.862s of 1"): "at most 1; time to a new leader: 862 ms",
		formatMeasurement("longest 0.003s for topic drill-12345-s13"):                                 "longest 3 ms for topic drill-12345-s13",
		formatCounts("158546 producers in 33183 lookups of 12345-a"):                                  "158,546 producers in 33,183 lookups of 12,345-a",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// A report outside its run's directory links to the files of both directories.
func TestReportLinksToFilesInBothDirectories(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"run/nodes/n1.log", "run/history.jsonl.gz", "out [1]/porcupine-topic-a.html"} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("12345"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run := sampleRun()
	out := filepath.Join(dir, "out [1]")
	r := &Report{Run: run, Claims: claimsOf(run), Dir: filepath.Join(dir, "run")}
	if err := r.Write(out); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(out, "report.html"))
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range []string{`href="../run/nodes/n1.log"`, `href="../run/history.jsonl.gz"`, `href="porcupine-topic-a.html"`} {
		if !strings.Contains(string(page), link) {
			t.Errorf("the page lacks %s", link)
		}
	}
}
