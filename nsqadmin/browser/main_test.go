package browser

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// root is the path of the repository, relative to this package.
const root = "../.."

var (
	chromium  context.Context // the browser's context; nil if there is no browser
	noBrowser string          // the reason why there is no browser
)

// must makes a missing browser a failure instead of a skip.
var must = flag.Bool("must", false, "fail without a browser")

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if raceDetector {
		fmt.Println("nothing to do: the race detector would see the tests, and not the programs")
		return 0
	}
	dir, err := os.MkdirTemp("", "nsqadmin-browser-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	path, err := findBrowser()
	if err != nil {
		if *must {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		noBrowser = err.Error()
		return m.Run()
	}
	opts := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path),
		chromedp.NoSandbox, // required to run as root; the browser loads only the tests' pages
		chromedp.Flag("host-resolver-rules", "MAP *.test 127.0.0.1"), // see byName
		chromedp.UserDataDir(filepath.Join(dir, "profile")),
		chromedp.WSURLReadTimeout(startWithin),
	)
	allocator, end := chromedp.NewExecAllocator(context.Background(), opts...)
	defer end()
	ctx, cancel := chromedp.NewContext(allocator)
	defer cancel()
	if err := chromedp.Do(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "start %s: %v\n", path, err)
		return 1
	}
	chromium = ctx
	return m.Run()
}

// findBrowser returns the path of Chromium or Chrome.
func findBrowser() (string, error) {
	wanted := os.Getenv("NSQRAFT_BROWSER")
	if wanted == "none" {
		return "", fmt.Errorf("NSQRAFT_BROWSER=none")
	}
	for _, name := range []string{cmp.Or(wanted, "chromium"), "chromium-browser", "google-chrome", "chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
		if wanted != "" {
			return "", fmt.Errorf("NSQRAFT_BROWSER: there is no program %s", wanted)
		}
	}
	return "", fmt.Errorf("no browser: there is no chromium, chromium-browser, google-chrome or chrome in PATH")
}

// needBrowser skips the test if there is no browser.
func needBrowser(t *testing.T) {
	t.Helper()
	if chromium == nil {
		t.Skip(noBrowser)
	}
}
