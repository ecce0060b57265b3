//go:build long

package production

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
)

// A severity is a verdict in terms that the three tools share. A note counts as healthy.
type severity int

const (
	healthy severity = iota
	degraded
	down
	unreadable // the tool gave no verdict
)

func (s severity) String() string { return [...]string{"healthy", "degraded", "down", "unreadable"}[s] }

func parseSeverity(word string) severity {
	switch word {
	case "ok", "note", "info":
		return healthy
	case "degraded", "warn":
		return degraded
	case "down", "bad":
		return down
	}
	return unreadable
}

// A verdict is the report of one tool.
type verdict struct {
	tool     string
	overall  severity
	problems [unreadable + 1][]string // their texts, by severity
}

func (v *verdict) add(word, text string) {
	s := parseSeverity(word)
	v.problems[s] = append(v.problems[s], text)
}

// describes reports whether v has the severity of s, and names its culprit.
func (v verdict) describes(s situation) bool {
	return v.overall == s.want && (s.want == healthy || slices.ContainsFunc(v.problems[s.want], regexp.MustCompile("(?i)"+s.culprit).MatchString))
}

func (v verdict) String() string {
	text := fmt.Sprintf("%s: %s", v.tool, v.overall)
	for s := unreadable; s > healthy; s-- {
		for _, problem := range v.problems[s] {
			text += fmt.Sprintf("\n    %s: %s", s, problem)
		}
	}
	return text
}

// decode returns the JSON output of a command, or the zero value if it has none.
func decode[T any](m *machine, command string) (result T) {
	out, _ := m.try(command + " 2>/dev/null") // nsqctl status fails if it reports a problem
	json.Unmarshal([]byte(out), &result)
	return result
}

func nsqctlVerdict(admin *machine) verdict {
	status := decode[struct {
		State    string
		Problems []struct{ Severity, Kind, Text string }
	}](admin, "nsqctl status -o json")
	v := verdict{tool: "nsqctl", overall: parseSeverity(status.State)}
	for _, p := range status.Problems {
		v.add(p.Severity, p.Kind+" "+p.Text)
	}
	return v
}

func nsqadminVerdict(admin *machine) verdict {
	overview := decode[struct {
		Verdict struct {
			Level    string
			Problems []struct{ Level, Kind, Text, Why string }
		}
	}](admin, "curl -s http://127.0.0.1:4171/api/overview")
	v := verdict{tool: "nsqadmin", overall: parseSeverity(overview.Verdict.Level)}
	for _, p := range overview.Verdict.Problems {
		v.add(p.Level, p.Kind+" "+p.Text+" "+p.Why)
	}
	return v
}

// prometheusVerdict ignores pending alerts, which notify nobody.
func prometheusVerdict(admin *machine) verdict {
	response := decode[struct {
		Status string
		Data   struct {
			Alerts []struct {
				State               string
				Labels, Annotations map[string]string
			}
		}
	}](admin, "curl -s http://127.0.0.1:9090/api/v1/alerts")
	v := verdict{tool: "Prometheus"}
	if response.Status != "success" {
		v.overall = unreadable
	}
	for _, alert := range response.Data.Alerts {
		if alert.State == "firing" {
			v.overall = max(v.overall, parseSeverity(alert.Labels["severity"]))
			v.add(alert.Labels["severity"], fmt.Sprint(alert.Annotations["summary"], " ", alert.Labels))
		}
	}
	return v
}
