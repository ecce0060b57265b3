package check

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

const allMetrics = "metrics: {serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}, dashboard: {enabled: true}}\n---\n"

// serviceMonitor has the fields of the Prometheus Operator's ServiceMonitor that the chart sets.
type serviceMonitor struct {
	metav1.TypeMeta
	Metadata metav1.ObjectMeta
	Spec     struct {
		Selector  metav1.LabelSelector
		Endpoints []struct {
			Port, Scheme, Interval, ScrapeTimeout string
			TLSConfig                             struct {
				ServerName string
				CA, Cert   struct{ Secret corev1.SecretKeySelector }
				KeySecret  corev1.SecretKeySelector
			}
			Relabelings, MetricRelabelings []struct {
				Action, TargetLabel, Replacement, Regex string
				SourceLabels                            []string
			}
		}
	}
}

type prometheusRule struct {
	metav1.TypeMeta
	Metadata metav1.ObjectMeta
	Spec     json.RawMessage
}

func TestChartShipsTheAlertsAndTheDashboard(t *testing.T) {
	const fix = "run: cp deploy/watching/* deploy/helm/files/"
	m := decode(t, chart.prefix, render(t, allMetrics))
	var got, want any
	if err := yaml.Unmarshal([]byte(fileText(t, "../../watching/alerts.yaml")), &want); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(m.rules["alerts"].Spec, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the chart's alerts.yaml is stale (%v); %s", err, fix)
	}
	if m.configMaps["dashboard"].Data["nsqraft.json"] != fileText(t, "../../watching/dashboard.json") {
		t.Errorf("the chart's dashboard.json is stale; %s", fix)
	}
}

// Each pod must be scraped once, also while it is unready, under a job name that the alerts match.
func TestChartMonitorsEachDaemonOnce(t *testing.T) {
	m := decode(t, chart.prefix, render(t, allMetrics))
	for _, daemon := range []string{"nsqlookupd", "nsqd"} {
		monitor := m.monitors[daemon]
		for name, service := range m.services {
			if got := selects(t, &monitor.Spec.Selector, service.Labels); got != (name == daemon) {
				t.Errorf("the monitor of %s selects the Service %s: %t", daemon, name, got)
			}
		}
		job := monitor.Spec.Endpoints[0].Relabelings[0]
		if suffix, ok := strings.CutPrefix(job.Replacement, daemon); job.TargetLabel != "job" || !ok || suffix != "-"+namespace+"/"+release {
			t.Errorf("the monitor of %s sets %s to %q", daemon, job.TargetLabel, job.Replacement)
		}
	}
}
