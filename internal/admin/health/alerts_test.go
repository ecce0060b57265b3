package health

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// The Prometheus alerts have no rules of their own. Each has the summary and advice of a problem in
// testdata/situations.txt. A silence ends an alert only for a permanently lost nsqd.
func TestAlertsMatchProblemTexts(t *testing.T) {
	text, err := os.ReadFile("testdata/situations.txt")
	if err != nil {
		t.Fatal(err)
	}
	situations := string(text)
	for name, a := range alerts(t) {
		writesOff := a.Labels["problem"] == "nsqd-gone" || a.Labels["problem"] == "messages-lost"
		if strings.Contains(a.Annotations["description"], "nsqctl silence") && !writesOff {
			t.Errorf("%s advises nsqctl silence, which cannot resolve an alert", name)
		}
		if strings.Contains(a.Annotations["description"], "scrape target") { // only Prometheus has that problem
			continue
		}
		advice := a.Annotations["description"]
		if strings.HasPrefix(advice, "The label reason") { // the advice depends on the reason
			advice = "{{}}"
		}
		expr := fmt.Sprintf(`(?m)^%s %s: %s( .*)?\n  -> %s$`, a.Labels["severity"], a.Labels["problem"], pattern(a.Annotations["summary"]), pattern(advice))
		if !regexp.MustCompile(expr).MatchString(situations) {
			t.Errorf("%s: no situation has a problem that matches\n%s", name, expr)
		}
	}
}

// pattern returns a regular expression that matches every expansion of an annotation's template.
func pattern(annotation string) string {
	loops := regexp.MustCompile(`\{\{ range .*\{\{ end \}\}`).ReplaceAllString(annotation, "{{}} ")
	loops = regexp.MustCompile(`\{\{ with .*?\{\{ end \}\}`).ReplaceAllString(loops, "{{}}")
	fixed := regexp.MustCompile(`\{\{.*?\}\}`).Split(loops, -1)
	for i := range fixed {
		fixed[i] = regexp.QuoteMeta(fixed[i])
	}
	return strings.Join(fixed, ".+")
}

func TestAlertsUseTheSameThresholds(t *testing.T) {
	seconds := func(d time.Duration) string { return fmt.Sprint(d.Seconds()) }
	days := func(d time.Duration) string { return fmt.Sprintf("%d * 86400", d/(24*time.Hour)) }
	span := func(d time.Duration) string { return regexp.MustCompile(`^\d+[hm]`).FindString(d.String()) } // whole hours or minutes only
	all := alerts(t)
	for name, limits := range map[string][]string{
		"NSQElections":              {fmt.Sprint(">= ", manyElections)},
		"NSQLookupdSlowDisk":        {">= " + seconds(fatalFsync)},
		"NSQLookupdDiskNearlyFull":  {fmt.Sprintf("%d * clamp_min(nsqlookupd_data_path_bytes, %d), %d)", memberDiskFactor, minDataBytes, lowDiskBytes)},
		"NSQDDiskNearlyFull":        {fmt.Sprintf("< %d >= %.1f", lowDiskBytes, lowDiskBytes/10.)},
		"NSQDDamagedMessages":       {"[" + span(lossReportedFor) + "]", "offset " + span(lossReportedFor)},
		"NSQDDiskFull":              {fmt.Sprintf("< %.1f", lowDiskBytes/10.)},
		"NSQDDiskFills":             {seconds(diskSoon) + " * ", fmt.Sprint(">= ", lowDiskBytes)},
		"NSQConsumersElsewhere":     {"for " + span(discoveryGrace)},
		"NSQTopicPaused":            {"> " + seconds(longPause), "[" + span(longPause) + "]", "offset " + span(longPause)},
		"NSQChannelPaused":          {"> " + seconds(longPause), "[" + span(longPause) + "]", "offset " + span(longPause)},
		"NSQTopicWithoutChannel":    {"for " + span(discoveryGrace)},
		"NSQCertificateExpiresSoon": {"< " + days(certificateSoon) + " >= " + days(certificateLate)},
		"NSQCertificateExpires":     {"< " + days(certificateLate)},

		"NSQClientCertificateExpiresSoon": {"< " + days(certificateSoon) + " >= " + days(certificateLate)},
		"NSQClientCertificateExpires":     {"< " + days(certificateLate)},
	} {
		condition := all[name].Expr + "\nfor " + all[name].For
		for _, limit := range limits {
			if !strings.Contains(condition, limit) {
				t.Errorf("%s: want %q in\n%s", name, limit, condition)
			}
		}
	}
}

type alert struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

// alerts returns the rules of deploy/watching/alerts.yaml by name. Further rules of the same name get a
// suffix, and recording rules are omitted.
func alerts(t *testing.T) map[string]alert {
	t.Helper()
	text, err := os.ReadFile("../../../deploy/watching/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alert } }
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	all := make(map[string]alert)
	for _, g := range file.Groups {
		for _, a := range g.Rules {
			name := a.Alert
			for all[name].Alert != "" {
				name += "+"
			}
			if name != "" {
				all[name] = a
			}
		}
	}
	return all
}

// Flux omits symbolic links from Git sources, and a copied chart cannot follow them.
func TestChartHasCopiesOfTheAlertsAndTheDashboard(t *testing.T) {
	for _, name := range []string{"alerts.yaml", "dashboard.json"} {
		path := "../../../deploy/helm/files/" + name
		info, statErr := os.Lstat(path)
		got, copyErr := os.ReadFile(path)
		want, sourceErr := os.ReadFile("../../../deploy/watching/" + name)
		if err := errors.Join(statErr, copyErr, sourceErr); err != nil {
			t.Fatal(err)
		}
		if !info.Mode().IsRegular() || !bytes.Equal(got, want) {
			t.Errorf("the chart's %s is stale or a link; run: cp deploy/watching/* deploy/helm/files/", name)
		}
	}
}
