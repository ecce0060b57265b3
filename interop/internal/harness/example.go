package harness

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/host"
)

// BuildExample compiles Go files from the manual into the program out, with the version of go-nsq that the
// manual pins. All paths must be absolute.
//
// It compiles in the main module, because the interop module has the older go-nsq of upstream's programs.
func BuildExample(t testing.TB, out string, files ...string) {
	t.Helper()
	const module, page = "github.com/nsqio/go-nsq", "../docs/getting-started/clients.md"
	text, err := os.ReadFile(page)
	pinned := regexp.MustCompile(regexp.QuoteMeta(module) + `@(v[\d.]*\d)`).FindSubmatch(text)
	if pinned == nil {
		t.Fatalf("found no version of %s in %s: %v", module, page, err)
	}
	required, err := exec.Command("go", "list", "-C", "..", "-m", "-f", "{{.Version}}", module).Output()
	if got := strings.TrimSpace(string(required)); got != string(pinned[1]) {
		t.Fatalf("%s pins go-nsq %s, but the main module requires %q: %v", page, pinned[1], got, err)
	}

	if err := host.Build("..", out, files...); err != nil {
		t.Fatalf("compile the manual's example: %v", err)
	}
}
