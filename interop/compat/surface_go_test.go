package compat

import (
	"os"
	"regexp"
	"testing"

	"nsqraft/interop/internal/goapi"
)

// exported returns the released entries of the Go API that still exist, and the new entries of the
// packages that docs/getting-started/embedding.md names. Package goapi describes the format.
func exported(t *testing.T, released []string) []string {
	const page = "../docs/getting-started/embedding.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, m := range regexp.MustCompile("`(nsqraft/[\\w/]+)`").FindAllSubmatch(text, -1) {
		documented = append(documented, string(m[1]))
	}
	if len(documented) == 0 {
		t.Fatalf("%s names no package; want import paths such as `nsqraft/nsqd`", page)
	}
	module, err := goapi.Load("..")
	if err != nil {
		t.Fatal(err)
	}
	return module.Entries(released, documented)
}
