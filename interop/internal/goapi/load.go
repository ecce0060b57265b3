package goapi

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// A Module holds the type information of a module's importable packages.
type Module struct {
	Path     string
	Packages []*types.Package // without commands and internal packages
}

// Load compiles the importable packages of the module in dir and reads their export data.
func Load(dir string) (*Module, error) {
	packages, err := goList(dir, "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}} {{.Module.Path}}{{end}}`, "./...")
	if err != nil {
		return nil, err
	}
	module := new(Module)
	var paths []string
	for path, modulePath := range packages {
		module.Path = modulePath
		if !isInternal(path) {
			paths = append(paths, path)
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("the module in %s has no importable package", dir)
	}
	slices.Sort(paths)
	exportFiles, err := goList(dir, append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	if err != nil {
		return nil, err
	}
	// With a single importer, all packages share one object for each type.
	exports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	for _, path := range paths {
		pkg, err := exports.Import(path)
		if err != nil {
			return nil, fmt.Errorf("read the export data of %s: %w", path, err)
		}
		module.Packages = append(module.Packages, pkg)
	}
	return module, nil
}

// goList runs go list and maps the first word of each output line to the rest of the line. It uses
// the build settings of a release, so that it shares the build cache with the programs under test.
func goList(dir string, args ...string) (map[string]string, error) {
	cmd := exec.Command("go", append([]string{"list", "-C", dir, "-trimpath"}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w\n%s", dir, err, &stderr)
	}
	values := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			values[key] = value
		}
	}
	return values, nil
}

func isInternal(path string) bool {
	return slices.Contains(strings.Split(path, "/"), "internal")
}

// declares reports whether any package of the module, including an internal one, declares t.
func (m *Module) declares(t *types.Named) bool {
	pkg := t.Obj().Pkg()
	return pkg != nil && strings.HasPrefix(pkg.Path()+"/", m.Path+"/")
}
