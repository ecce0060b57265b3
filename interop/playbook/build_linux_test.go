package playbook

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"nsqraft/interop/internal/releases"
)

var (
	lastWithoutPlaybook = releases.Commit("0.7.0")
	firstWithPlaybook   = releases.Commit("0.8.0")
	previousRelease     = releases.Previous().Commit
)

const (
	debian12 = "bookworm" // has ansible-core 2.14
	debian13 = "trixie"   // has ansible-core 2.19
)

var packageFile = flag.String("package", "", "absolute path of the .deb to test; by default, it is built")

func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// cache returns the path of a build result that later runs reuse.
func cache(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("../bin/playbook", name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// hostImage returns the tag of the image of a Debian release, and creates it after a change of its script.
func hostImage(t *testing.T, release string) string {
	const script = "testdata/image.sh"
	sum := sha256.Sum256([]byte(readFile(t, script)))
	tag := fmt.Sprintf("nsqraft-playbook:%s-%x", release, sum[:6])
	if command(t, "docker", "image", "ls", "--quiet", tag) == "" {
		command(t, script, release, tag)
	}
	return tag
}

func buildPackage(t *testing.T, source, out string) string {
	command(t, "rm", "-rf", out)
	command(t, filepath.Join(source, "deploy/package/package.sh"), out, "linux/"+runtime.GOARCH)
	files, _ := filepath.Glob(out + "/*.deb") // the pattern is valid
	if len(files) != 1 {
		t.Fatalf("%s has the packages %q", out, files)
	}
	return files[0]
}

func currentPackage(t *testing.T) string {
	if *packageFile == "" {
		*packageFile = buildPackage(t, "../..", cache(t, "current"))
	}
	return *packageFile
}

func releasedPackage(t *testing.T, commit string) string {
	file := cache(t, commit+".deb")
	if _, err := os.Stat(file); err != nil {
		source := t.TempDir()
		command(t, "bash", "-o", "pipefail", "-c", `git -C ../.. archive "$0" | tar -x -C "$1"`, commit, source)
		command(t, "install", "-D", "-m", "644", buildPackage(t, source, source+"/dist"), file)
	}
	return file
}
