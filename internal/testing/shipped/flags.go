package shipped

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/server/config"
	"nsqraft/internal/server/envfile"
)

// Flags are the settings of a daemon, each as --name=value. They contain the example host names
// and the paths of the shipped file.
type Flags []string

var (
	// siteFlag matches the flags for addresses, host identity, TLS and access control.
	siteFlag = regexp.MustCompile(`^--([a-z-]*(address|tls)[a-z-]*|node-id|initial-cluster|failure-domain|auth-file|allow-config-from-cidr)=`)
	// hostNumber matches the names in which configure.sh replaces N.
	hostNumber = regexp.MustCompile(`\b(lookup|queue|n)N\b`)
)

// Portable returns the flags without addresses, host identity, TLS and access control, for a test
// that has its own.
func (f Flags) Portable() Flags {
	return slices.Clip(slices.DeleteFunc(slices.Clone(f), siteFlag.MatchString))
}

// OnHost returns the flags of Production for host number n, with dir in place of /etc/nsq.
func (f Flags) OnHost(n int, dir string) Flags {
	own := make(Flags, len(f))
	for i, flag := range f {
		flag = hostNumber.ReplaceAllString(flag, fmt.Sprint("${1}", n))
		own[i] = strings.Replace(flag, "=/etc/nsq/", "="+dir+"/", 1)
	}
	return own
}

// Value returns the value of the flag called name, such as "sync-every", or "" if it is not set.
func (f Flags) Value(name string) string {
	for _, flag := range slices.Backward(f) {
		if value, ok := strings.CutPrefix(flag, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}

// Apply sets the flags in a daemon's options, such as nsqd.Options. Other fields keep their values.
func Apply[Options any](flags Flags, opts *Options) error {
	_, err := config.Load("shipped", opts, flags, func(string) (string, bool) { return "", false }, io.Discard)
	return err
}

// readFlags converts the daemon's environment file in dir to flags.
func readFlags(dir, daemon string) (Flags, error) {
	path := filepath.Join(dir, daemon+".default")
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	file, err := envfile.Parse(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(file.Mistakes) > 0 {
		return nil, fmt.Errorf("%s:%d: %s", path, file.Mistakes[0].Line, file.Mistakes[0].Text)
	}

	var flags Flags
	for _, v := range file.Variables {
		name, ours := strings.CutPrefix(strings.ToLower(v.Name), daemon+"_")
		switch {
		case !ours:
			return nil, fmt.Errorf("%s:%d: %s is not an option of %s", path, v.Line, v.Name, daemon)
		case strings.HasPrefix(name, "strict_"): // guards the file, and would examine the test's environment instead
		default:
			flags = append(flags, "--"+strings.ReplaceAll(name, "_", "-")+"="+v.Value)
		}
	}
	return slices.Clip(flags), nil
}
