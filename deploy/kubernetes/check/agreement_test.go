package check

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"
)

// TestChartAgreesWithKustomize fails if a setting changes in only one of the two forms.
func TestChartAgreesWithKustomize(t *testing.T) {
	for _, components := range componentSets {
		want, got := canonical(t, kustomization, components), canonical(t, chart, components)
		i := 0
		for i < min(len(got), len(want)) && got[i] == want[i] {
			i++
		}
		if !slices.Equal(got, want) {
			around := func(lines []string) string { return strings.Join(lines[max(0, i-12):min(len(lines), i+4)], "\n") }
			t.Errorf("with components %q, the chart has\n%s\n\nbut deploy/kubernetes has\n%s", components, around(got), around(want))
		}
	}
}

// canonical returns the lines of f's objects, without the differences that have no effect: the prefix
// of the names, Helm's descriptive labels, explicit defaults, and the order of the flags.
func canonical(t *testing.T, f form, components []string) []string {
	t.Helper()
	all := f.build(t, components...)
	var names []string
	for _, r := range all {
		names = append(names, r.GetKind()+" "+r.GetName())
		r.SetLabels(nil)
	}
	slices.Sort(names)
	m := decode(t, f.prefix, all)
	for _, s := range m.statefulSets {
		normalizePod(&s.Spec.Template)
	}
	for _, d := range m.deployments {
		normalizePod(&d.Spec.Template)
		if d.Spec.Replicas == nil {
			d.Spec.Replicas = new(int32(1))
		}
	}
	for _, s := range m.services {
		if s.Spec.Type == "" {
			s.Spec.Type = corev1.ServiceTypeClusterIP
		}
		for i, port := range s.Spec.Ports {
			if port.TargetPort == intstr.FromInt32(port.Port) {
				s.Spec.Ports[i].TargetPort = intstr.IntOrString{}
			}
		}
	}
	text, err := json.Marshal([]any{names, m.services, m.statefulSets, m.deployments, m.budgets, m.policies, m.roles, m.bindings})
	if err == nil {
		text, err = yaml.JSONToYAML(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(kustomization.rename(string(text)), "\n")
}

func normalizePod(template *corev1.PodTemplateSpec) {
	maps.DeleteFunc(template.Labels, func(key, _ string) bool { return strings.HasPrefix(key, "app.kubernetes.io/") })
	container := &template.Spec.Containers[0]
	// The component copies repeats --drain-timeout, and the last value applies.
	var args []string
	var drain time.Duration
	for _, arg := range container.Args {
		if value, ok := strings.CutPrefix(arg, "--drain-timeout="); ok {
			drain, _ = time.ParseDuration(value)
		} else {
			args = append(args, arg)
		}
	}
	container.Args = append(slices.Sorted(slices.Values(args)), drain.String())
}
