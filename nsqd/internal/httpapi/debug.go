package httpapi

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"runtime/debug"
	"strconv"

	"nsqraft/internal/server/httpapi"
)

// debugRoutes adds the routes for profiling and for controlling the Go runtime.
func debugRoutes(rt *httpapi.Router) {
	// As in upstream NSQ, nsqd's index has a trailing slash, unlike nsqlookupd's.
	rt.Handle("GET", "/debug/pprof/", http.HandlerFunc(pprof.Index))
	rt.Handle("GET", "/debug/pprof/cmdline", http.HandlerFunc(httpapi.CommandLine))
	rt.Handle("GET", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("POST", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("GET", "/debug/pprof/profile", http.HandlerFunc(pprof.Profile))
	rt.Handle("GET", "/debug/pprof/trace", http.HandlerFunc(pprof.Trace))
	for _, profile := range []string{"heap", "allocs", "goroutine", "block", "mutex", "threadcreate"} {
		rt.Handle("GET", "/debug/pprof/"+profile, pprof.Handler(profile))
	}
	rt.PlainText("PUT", "/debug/setblockrate", setBlockRate)
	rt.PlainText("POST", "/debug/freememory", freeMemory)
}

// setBlockRate sets the block profile rate. Upstream's versions of this handler and of freeMemory
// have the same effect, but then respond with 500.
func setBlockRate(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	rate, err := strconv.Atoi(params.Get("rate"))
	if err != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "invalid block rate : "+err.Error())
	}
	runtime.SetBlockProfileRate(rate)
	return nil, nil
}

func freeMemory(*http.Request) (any, error) {
	debug.FreeOSMemory()
	return nil, nil
}
