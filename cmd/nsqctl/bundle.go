package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/cli/mask"
	"nsqraft/internal/server/config"
	"nsqraft/internal/version"
	"nsqraft/nsqd"
)

// Limits of a bundle: bytes per response, total bytes, and daemons of each kind.
const (
	bundleFile    = 8 << 20
	bundleTotal   = 512 << 20
	bundleDaemons = 500
)

func newDebugCommand(p *program) *cobra.Command {
	var name string
	var cpu time.Duration
	bundle := &cobra.Command{
		Use: "bundle", Short: "Collect diagnostics from all daemons into a .tar.gz file",
		Example: examples("nsqctl debug bundle", "nsqctl debug bundle --cpu=10s -f bundle.tar.gz"),
		Long: "Collects the state, statistics, options, metrics and profiles of every daemon\n" +
			"into one .tar.gz file. Passwords and tokens are masked where an option name or a\n" +
			"URL identifies them. The bundle contains the names of topics, hosts and clients,\n" +
			"but no messages.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cpu < 0 || cpu > time.Minute {
				return usageError("", "--cpu must be between 0 and 1m, not %v", cpu)
			}
			return p.bundle(cmd.Context(), name, cpu)
		},
	}
	bundle.Flags().StringVarP(&name, "file", "f", "",
		"output `file`, which must not exist; - for stdout (default nsqctl-bundle-<time>.tar.gz)")
	bundle.Flags().DurationVar(&cpu, "cpu", 0, "also record a CPU profile for this `duration` (default: no CPU profile)")
	return group("debug", "Collect diagnostics for troubleshooting", bundle)
}

// bundle writes a diagnostics bundle to the file name. "-" means stdout, and "" a generated
// name. cpu is the duration of the CPU profiles; 0 omits them.
func (p *program) bundle(ctx context.Context, name string, cpu time.Duration) error {
	v, err := p.viewAll(ctx)
	if err != nil {
		return err
	}

	now := time.Now().UTC()
	folder := "nsqctl-bundle-" + now.Format("20060102T150405Z")
	out := p.console.stdout
	if name == "" {
		name = folder + ".tar.gz"
	}

	var file *os.File
	if name != "-" {
		// A bundle contains sensitive information, so only its owner may read it.
		if file, err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
		defer file.Close()
		out = file
	}

	b := newBundle(p, out, folder, now)
	b.collect(ctx, v, cpu)
	if err := b.close(); err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	if file != nil {
		if err := file.Close(); err != nil {
			return fmt.Errorf("write the bundle: %w", err)
		}
		p.console.note("%s: %s, %s", name, format.Count(len(b.manifest.Files), "file"), format.CompactSize(b.written))
	}

	if n := b.failures(); n > 0 {
		return &failure{exitPartial, fmt.Errorf("%d of %s could not be collected", n, format.Count(len(b.manifest.Files), "file")),
			"manifest.json in the bundle lists the missing files and the errors"}
	}
	return nil
}

// A bundle is a diagnostics archive that is being written.
type bundle struct {
	p      *program
	folder string
	at     time.Time
	gz     *gzip.Writer

	mu       sync.Mutex
	tar      *tar.Writer
	written  int64 // uncompressed bytes
	manifest manifest
	err      error // first write error
}

// A manifest lists what is in a bundle.
type manifest struct {
	Nsqctl string         `json:"nsqctl"` // version
	At     time.Time      `json:"at"`
	Files  []manifestFile `json:"files"`
}

// A manifestFile describes a file in a bundle, or one that could not be collected.
type manifestFile struct {
	Name  string `json:"name"`
	Bytes int    `json:"bytes"`
	Cut   bool   `json:"cut,omitempty"`    // truncated at bundleFile bytes
	None  bool   `json:"absent,omitempty"` // the daemon lacks the endpoint, as upstream daemons may
	Error string `json:"error,omitempty"`
}

func newBundle(p *program, w io.Writer, folder string, at time.Time) *bundle {
	gz := gzip.NewWriter(w)
	return &bundle{p: p, folder: folder, at: at, gz: gz, tar: tar.NewWriter(gz), manifest: manifest{Nsqctl: version.Version, At: at}}
}

func (b *bundle) failures() (n int) {
	for _, f := range b.manifest.Files {
		if f.Error != "" {
			n++
		}
	}
	return n
}

// close writes the manifest and completes the archive.
func (b *bundle) close() error {
	slices.SortFunc(b.manifest.Files, func(x, y manifestFile) int { return strings.Compare(x.Name, y.Name) })
	text, err := json.MarshalIndent(b.manifest, "", "  ")
	if err == nil {
		b.write("manifest.json", text)
	}
	return errors.Join(err, b.err, b.tar.Close(), b.gz.Close())
}

// add adds a file to the archive, or records in the manifest why it is missing.
func (b *bundle) add(name string, body []byte, err error) {
	f := manifestFile{Name: name}
	b.mu.Lock()
	defer b.mu.Unlock()
	if errors.Is(err, errTruncated) {
		f.Cut = true
		err = nil
	}
	if err == nil && b.written+int64(len(body)) > bundleTotal {
		err = fmt.Errorf("the bundle reached its size limit of %s", format.CompactSize(bundleTotal))
	}
	switch {
	case errors.Is(err, errAbsent):
		f.None = true
	case err != nil:
		f.Error = mask.Text(err.Error())
	default:
		f.Bytes = len(body)
		b.write(name, body)
	}
	b.manifest.Files = append(b.manifest.Files, f)
}

func (b *bundle) write(name string, body []byte) {
	if b.err != nil {
		return
	}
	b.written += int64(len(body))
	header := &tar.Header{Name: b.folder + "/" + name, Mode: 0o600, Size: int64(len(body)), ModTime: b.at}
	b.err = b.tar.WriteHeader(header)
	if b.err == nil {
		_, b.err = b.tar.Write(body)
	}
}

// A bundleSource is a file in the bundle and the HTTP path that provides it.
type bundleSource struct {
	name, path string
	binary     bool // stored without masking secrets
}

var (
	profiles = []bundleSource{
		{"heap.pb.gz", "/debug/pprof/heap", true},
		{"goroutines.txt", "/debug/pprof/goroutine?debug=1", false},
		{"threads.txt", "/debug/pprof/threadcreate?debug=1", false},
		{"metrics.txt", "/metrics", false},
		{"ready.txt", "/readyz", false},
		{"info.json", "/info", false},
		{"policies.json", "/policies", false},
	}
	lookupdPapers = append(slices.Clone(profiles),
		bundleSource{"cluster.json", "/cluster", false},
		bundleSource{"nodes.json", "/nodes", false},
		bundleSource{"topics.json", "/topics", false},
		bundleSource{"registrations.json", "/debug", false})
	nsqdPapers = append(slices.Clone(profiles),
		bundleSource{"ping.txt", "/ping", false},
		bundleSource{"stats.json", "/stats?format=json", false})
)

// bundleTimeoutFactor is the time limit for all requests to one daemon, as a multiple of --timeout.
const bundleTimeoutFactor = 4

// collect adds the status report and the files of each daemon in v.
func (b *bundle) collect(ctx context.Context, v *clusterinfo.View, cpu time.Duration) {
	status := b.p.health.statusPage(v)
	var out bytes.Buffer
	status.Text(&render.Writer{Out: &out})
	b.add("status.txt", []byte(mask.Text(out.String())), nil)
	body, err := json.MarshalIndent(status.Value, "", "  ")
	b.add("status.json", []byte(mask.Text(string(body))), err)

	type visit struct {
		kind, address string
		papers        []bundleSource
	}
	var visits []visit
	for _, l := range v.Lookupds[:min(len(v.Lookupds), bundleDaemons)] {
		visits = append(visits, visit{"nsqlookupd", l.Address, lookupdPapers})
	}
	for _, n := range v.Nodes[:min(len(v.Nodes), bundleDaemons)] {
		visits = append(visits, visit{"nsqd", n.Address, nsqdPapers})
	}
	forEachConcurrently(len(visits), func(i int) {
		o := visits[i]
		// Use one deadline per daemon, so that a hung daemon does not cost a timeout per file.
		ctx, cancel := context.WithTimeout(ctx, bundleTimeoutFactor*b.p.daemons.timeout+cpu)
		defer cancel()
		folder := o.kind + "/" + format.FileName(o.address) + "/"
		for _, paper := range o.papers {
			b.fetch(ctx, o.address, folder, paper, 0)
		}
		b.commandLine(ctx, o.address, folder)
		if o.kind == "nsqd" {
			b.options(ctx, o.address, folder)
		}
		if cpu > 0 {
			b.fetch(ctx, o.address, folder,
				bundleSource{"cpu.pb.gz", fmt.Sprintf("/debug/pprof/profile?seconds=%d", max(1, int(cpu.Seconds()))), true}, cpu)
		}
	})
}

// fetch adds a daemon's response for o. more extends the timeout for a slow endpoint.
func (b *bundle) fetch(ctx context.Context, address, folder string, o bundleSource, more time.Duration) {
	body, err := b.get(ctx, address, o.path, more)
	if !o.binary {
		body = []byte(mask.Text(string(body)))
	}
	b.add(folder+o.name, body, err)
}

var errAbsent = errors.New("this daemon does not support the endpoint")

// get returns the body of a GET response. An HTTP error status is an error, except from
// /readyz, where the failure response is the wanted data. A 404 returns errAbsent.
func (b *bundle) get(ctx context.Context, address, path string, more time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, b.p.daemons.timeout+more)
	defer cancel()
	f, err := b.p.daemons.fetch(ctx, address, path, bundleFile)
	switch {
	case f == nil:
		return nil, err
	case f.status == http.StatusNotFound:
		return nil, errAbsent
	case f.status >= 400 && path != "/readyz":
		return nil, fmt.Errorf("HTTP status %d: %.200s", f.status, f.body)
	}
	return f.body, err
}

// commandLine adds the arguments that a daemon was started with.
func (b *bundle) commandLine(ctx context.Context, address, folder string) {
	body, err := b.get(ctx, address, "/debug/pprof/cmdline", 0)
	args := mask.Arguments(strings.Split(string(body), "\x00"))
	b.add(folder+"arguments.txt", []byte(strings.Join(args, "\n")+"\n"), err)
}

// options adds the options of an nsqd, which requires one request per key.
func (b *bundle) options(ctx context.Context, address, folder string) {
	options := make(map[string]string)
	var failed error
	for _, key := range config.Keys(nsqd.DefaultOptions()) {
		body, err := b.get(ctx, address, "/config/"+url.PathEscape(key), 0)
		if err != nil {
			failed = err // upstream nsqd has fewer options; this matters only if all fail
			continue
		}
		options[key] = mask.Option(key, string(body))
	}
	if len(options) > 0 {
		failed = nil
	}
	body, err := json.MarshalIndent(options, "", "  ")
	b.add(folder+"options.json", body, errors.Join(failed, err))
}
