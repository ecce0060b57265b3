// Command helm lints and renders a chart for the tests in deploy/kubernetes/check. It uses only
// Helm's linter and template engine, because the whole helm program takes much longer to compile.
//
//	helm [FLAGS] lint|template CHART <VALUES
//
// lint fails if "helm lint --strict" would. template prints a JSON object that maps the name of each
// template to its output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/client-go/rest"
)

func main() {
	var release common.ReleaseOptions
	flag.StringVar(&release.Name, "release", "nsq", "name of the release")
	flag.StringVar(&release.Namespace, "namespace", "default", "namespace of the release")
	server := flag.String("server", "", "URL of the API server for the function lookup (default: lookup finds nothing)")
	flag.Parse()
	if err := run(flag.Arg(0), flag.Arg(1), release, *server); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(command, dir string, release common.ReleaseOptions, server string) error {
	values, err := loader.LoadValues(os.Stdin)
	if err != nil {
		return fmt.Errorf("read the values: %w", err)
	}
	switch command {
	case "lint":
		return lintStrictly(dir, values, release.Namespace)
	case "template":
		return render(dir, values, release, server)
	}
	return errors.New("usage: helm [FLAGS] lint|template CHART <VALUES")
}

// lintStrictly returns the linter's warnings and errors.
func lintStrictly(dir string, values common.Values, namespace string) error {
	var problems []error
	for _, message := range lint.RunAll(dir, values, namespace).Messages {
		if message.Severity >= support.WarningSev {
			problems = append(problems, message)
		}
	}
	return errors.Join(problems...)
}

// render validates values against the chart's schema, and prints the rendered templates.
func render(dir string, values common.Values, release common.ReleaseOptions, server string) error {
	chart, err := loader.Load(dir)
	if err != nil {
		return err
	}
	all, err := util.ToRenderValues(chart, values, release, nil)
	if err != nil {
		return err
	}
	var renderer engine.Engine
	if server != "" {
		renderer = engine.New(&rest.Config{Host: server})
	}
	files, err := renderer.RenderWithContext(context.Background(), chart, all)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(files)
}
