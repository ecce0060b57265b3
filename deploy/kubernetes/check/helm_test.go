package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"sigs.k8s.io/kustomize/api/provider"
	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/yaml"
)

const (
	release  = "nsq" // the release name in docs/getting-started/kubernetes.md
	chartDir = "../../helm"
)

// goBuild builds programs of the module in dir, and returns the directory of the binaries. They are
// kept, so that the next run does not link them again.
func goBuild(dir string, args ...string) (string, error) {
	bin, err := filepath.Abs("../../../bin/test/manifests")
	if err != nil {
		return "", err
	}
	build := exec.Command("go", append([]string{"build", "-C", dir, "-trimpath", "-o", bin + "/"}, args...)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", dir, err, out)
	}
	return bin, nil
}

// helmDir returns the directory of the program in tools/helm. Most of its code is Kubernetes' client,
// which compiles faster without optimisation.
var helmDir = sync.OnceValues(func() (string, error) {
	return goBuild("../../../tools/helm", "-gcflags=k8s.io/...=-N -l -dwarf=false", "-ldflags=-s -w", ".")
})

// helm runs tools/helm on the chart. flags override the release name and the namespace. The error has
// Helm's message.
func helm(t *testing.T, command, values string, flags ...string) ([]byte, error) {
	t.Helper()
	dir, err := helmDir()
	if err != nil {
		t.Fatal(err)
	}
	args := slices.Concat([]string{"-release=" + release, "-namespace=" + namespace}, flags, []string{command, chartDir})
	run := exec.CommandContext(t.Context(), filepath.Join(dir, "helm"), args...)
	var stderr bytes.Buffer
	run.Stdin, run.Stderr = strings.NewReader(values), &stderr
	out, err := run.Output()
	if err != nil {
		return nil, fmt.Errorf("helm %s: %w: %s", command, err, &stderr)
	}
	return out, nil
}

// renderFiles returns the output of each template.
func renderFiles(t *testing.T, values string, flags ...string) (files map[string]string) {
	t.Helper()
	out, err := helm(t, "template", values, flags...)
	if err == nil {
		err = json.Unmarshal(out, &files)
	}
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// render returns the objects of the chart. Later YAML documents in values override earlier ones.
func render(t *testing.T, values string, flags ...string) (all []*resource.Resource) {
	t.Helper()
	files := renderFiles(t, values, flags...)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if filepath.Ext(name) != ".yaml" {
			continue
		}
		for document := range strings.SplitSeq(files[name], "\n---\n") {
			// Helm and the API server read YAML 1.1, in which an unquoted "no" is a boolean.
			text, err := yaml.YAMLToJSONStrict([]byte(document))
			if err != nil {
				t.Fatalf("%s: %v\n%s", name, err, document)
			}
			if string(text) == "null" {
				continue
			}
			r, err := provider.NewDefaultDepProvider().GetResourceFactory().FromBytes(text)
			if err != nil {
				t.Fatalf("%s: %v\n%s", name, err, document)
			}
			all = append(all, r)
		}
	}
	return all
}

// valuesOf returns the values that correspond to the Kustomize components copies and tls. The
// component roles exists only for the chart: it has the values from the manual.
func valuesOf(t *testing.T, components ...string) (values string) {
	t.Helper()
	for _, name := range components {
		values += map[string]string{
			"copies": "replication: {enabled: true}",
			"tls":    "tls: {nsqdSecret: nsqd-tls, nsqadminSecret: nsqadmin-tls}",
			"roles":  codeBlock(t, "tls:"),
		}[name] + "\n---\n"
	}
	return values
}

func renderComponents(t *testing.T, components ...string) []*resource.Resource {
	t.Helper()
	return render(t, valuesOf(t, components...))
}
