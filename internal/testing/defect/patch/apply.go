package patch

import (
	"embed"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strings"
)

const defectPackage = "nsqraft/internal/testing/defect"

// A patch replaces code in one package. It does not name a file, so the code may move within the
// package.
type patch struct {
	dir string // the package's directory, relative to the module root
	old string // must occur exactly once in the package's non-test files; contains no comment
	new string // may use package defect without importing it
}

// errStale reports that the source has changed so that a patch no longer applies.
var errStale = errors.New("stale seeded defect")

//go:embed testdata
var testdata embed.FS

// addedFiles returns the files that the patches need, under their paths in the module.
func addedFiles() fs.FS {
	added, _ := fs.Sub(testdata, "testdata") // fails only for an invalid name
	return added
}

// apply returns the patched and the added files of module, by path. Its error lists every stale
// patch.
func apply(module fs.FS, patches []patch, added fs.FS) (map[string]string, error) {
	files := make(map[string]string)
	var errs []error
	for _, p := range patches {
		if err := p.apply(module, files); err != nil {
			errs = append(errs, fmt.Errorf("%w: %w; update its patch in internal/testing/defect/patch", errStale, err))
		}
	}
	for name, source := range files {
		var err error
		files[name], err = importDefect(name, source)
		errs = append(errs, err)
	}
	errs = append(errs, fs.WalkDir(added, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if _, err := fs.Stat(module, path.Dir(name)); err != nil {
			return fmt.Errorf("%w: add %s: %w; move it in internal/testing/defect/patch/testdata", errStale, name, err)
		}
		if _, err := fs.Stat(module, name); err == nil {
			return fmt.Errorf("%w: add %s: the file exists; rename it in internal/testing/defect/patch/testdata", errStale, name)
		}
		source, err := fs.ReadFile(added, name)
		files[name] = string(source)
		return err
	}))
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return files, nil
}

// apply stores the file that p changes in patched, which holds the results of earlier patches.
func (p patch) apply(module fs.FS, patched map[string]string) error {
	names, err := fs.Glob(module, p.dir+"/*.go")
	if err != nil {
		return err
	}
	var matches int
	var target, result string
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		source, ok := patched[name]
		if !ok {
			data, err := fs.ReadFile(module, name)
			if err != nil {
				return err
			}
			source = string(data)
		}
		if n := strings.Count(source, p.old); n > 0 {
			matches += n
			target, result = name, strings.Replace(source, p.old, p.new, 1)
		}
	}
	if matches != 1 {
		return fmt.Errorf("%s has %d matches of %#q, want 1", p.dir, matches, p.old)
	}
	patched[target] = result
	return nil
}

// importDefect checks the syntax of a patched file and adds the import of package defect. The
// blank declaration keeps the import valid in a file that does not use it.
func importDefect(name, source string) (string, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		return "", fmt.Errorf("%w: %w; update its patch in internal/testing/defect/patch", errStale, err)
	}
	at := positions.Position(file.Name.End()).Offset
	return fmt.Sprintf("%s; import %q%s\nvar _ defect.Defect\n", source[:at], defectPackage, source[at:]), nil
}
