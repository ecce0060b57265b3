//go:build long

package ops

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A prometheusServer is a Prometheus process with the shipped rules and file-based service discovery.
type prometheusServer struct {
	t                *testing.T
	address, targets string
}

// startPrometheusServer starts a server that scrapes and evaluates at the given interval. It returns nil if
// Prometheus is not installed.
func startPrometheusServer(t *testing.T, interval time.Duration) *prometheusServer {
	bin, err := exec.LookPath("prometheus")
	if err != nil {
		t.Log("prometheus is not installed; only its embedded engine evaluates the alerts")
		return nil
	}
	rules, err := filepath.Abs("../deploy/watching/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	s := &prometheusServer{t, harness.FreeAddr(t), harness.WriteFile(t, "targets.json", "[]")}
	config := harness.WriteFile(t, "prometheus.yml", fmt.Sprintf(`
global: {scrape_interval: %v, evaluation_interval: %v}
rule_files: [%q]
scrape_configs: [{job_name: all, file_sd_configs: [{files: [%q], refresh_interval: 1s}]}]`, interval, interval, rules, s.targets))
	harness.NewProcess(t, "prometheus", bin, "--config.file="+config, "--web.listen-address="+s.address, "--storage.tsdb.path="+harness.MemoryDir(t)).MustStart()
	return s
}

// discover replaces the targets, given as jobs by instance, and waits until all have been scraped.
func (s *prometheusServer) discover(targets map[string]string) {
	type group struct {
		Targets []string          `json:"targets"`
		Labels  map[string]string `json:"labels"`
	}
	var groups []group
	for instance, job := range targets {
		groups = append(groups, group{[]string{instance}, map[string]string{"job": job}})
	}
	text, err := json.Marshal(groups)
	if err := errors.Join(err, os.WriteFile(s.targets, text, 0o600)); err != nil {
		s.t.Fatal(err)
	}
	began := time.Now()
	harness.Eventually(s.t, alertLimit, "Prometheus scrapes its targets", func() error {
		time.Sleep(200 * time.Millisecond)
		var answer struct {
			Data struct {
				ActiveTargets []struct{ LastScrape time.Time }
			}
		}
		err := harness.Get(s.address, "/api/v1/targets", &answer)
		scraped := 0
		for _, target := range answer.Data.ActiveTargets {
			if target.LastScrape.After(began) {
				scraped++
			}
		}
		if scraped != len(targets) || scraped != len(answer.Data.ActiveTargets) {
			return errors.Join(err, fmt.Errorf("it has scraped %d", scraped))
		}
		return nil
	})
}

// alerts returns the alerts in the given states. It fails unless all rules were evaluated after since.
func (s *prometheusServer) alerts(since time.Time, states ...string) (alerts []firing, err error) {
	var answer struct {
		Data struct {
			Groups []struct {
				Rules []struct {
					Name, LastError string
					LastEvaluation  time.Time
					Alerts          []struct {
						State  string
						Labels map[string]string
					}
				}
			}
		}
	}
	if err := harness.Get(s.address, "/api/v1/rules", &answer); err != nil {
		return nil, err
	}
	for _, group := range answer.Data.Groups {
		for _, rule := range group.Rules {
			if rule.LastError != "" || rule.LastEvaluation.Before(since) {
				return nil, fmt.Errorf("%s is not evaluated: %s", rule.Name, rule.LastError)
			}
			for _, a := range rule.Alerts {
				if slices.Contains(states, a.State) {
					alerts = append(alerts, firing{name: rule.Name, severity: a.Labels["severity"], problem: a.Labels["problem"]})
				}
			}
		}
	}
	return alerts, nil
}
