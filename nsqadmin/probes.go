package nsqadmin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// probes holds the handlers of the health probes and /metrics.
type probes struct {
	base    string // the base path without a trailing slash
	backend *backend.Backend
	metrics *metricSet
}

// routes adds the health probes and /metrics.
func (p *probes) routes(rt *httpapi.Router) {
	rt.PlainText("GET", p.base+"/ping", ping)
	rt.PlainText("GET", p.base+"/livez", ping)
	rt.PlainText("GET", p.base+"/readyz", p.readyz)
	rt.Handle("GET", p.base+"/metrics", promhttp.HandlerFor(p.metrics.registry, promhttp.HandlerOpts{}))
}

var probePaths = []string{"/ping", "/livez", "/readyz"}

// probesAtRoot also serves the health probes without the base path, so that the checks of an image or a
// pod do not depend on --base-path.
func probesAtRoot(next http.Handler, base string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != base && slices.Contains(probePaths, r.URL.Path) {
			r = r.Clone(r.Context())
			r.URL.Path, r.URL.RawPath = base+r.URL.Path, ""
		}
		next.ServeHTTP(w, r)
	})
}

func ping(*http.Request) (any, error) { return "OK", nil }

// readyz responds with 200 once every daemon has responded or timed out. It does so even if no
// daemon responds, because that is when operators need nsqadmin.
func (p *probes) readyz(*http.Request) (any, error) {
	v := p.backend.View()
	warnings, answered := backend.DaemonWarnings(v)
	var text strings.Builder
	if p.backend.Starting(v) {
		return nil, httpapi.NewError(http.StatusServiceUnavailable, "[-]view failed: the daemons have not been polled yet\n")
	}
	fmt.Fprintf(&text, "[+]view ok\n")
	if answered && len(warnings) == 0 {
		fmt.Fprintf(&text, "[+]daemons ok\n")
	}
	for _, w := range warnings {
		fmt.Fprintf(&text, "[+]daemons ok, but: %s\n", w)
	}
	return text.String(), nil
}
