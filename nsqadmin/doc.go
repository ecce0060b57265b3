// Package nsqadmin is the web UI and JSON API for a set of nsqlookupds and nsqds.
//
// One clusterinfo.Poller polls the daemons, regardless of the number of browsers. Pages and API
// responses are built from its newest View and from the history of Views. Only client lists are
// fetched on demand, when a page needs them, and those requests are limited.
//
// Pages work without JavaScript. With JavaScript, a server-sent event announces each new View.
// The script then fetches the page again and replaces its live parts.
//
//	options.go       Options, with one field for each flag, and their validation
//	server.go        Server: creates, connects and stops the components
//	certificates.go  TLS for browsers and for daemons
//	monitor.go       monitor: the newest View and the nsqlookupd addresses
//	recorder.go      recorder: adds each View to the history, the leader log and the audit log
//	verdict.go       the health banner and the list of problems with their remedies
//	silences.go      silences: the cache of silenced problems
//	actions.go       executor: validates, performs and records actions; results.go: their results
//	notify.go        notifier: the webhook of --notification-http-endpoint
//	clients.go       clientLists: client lists, fetched on demand
//	messages*.go     messageReader: peeks at new messages and lists queued messages
//	routes.go        router: middleware, and dispatch to the API or the pages
//	errors.go        errorWriter: error responses of the middleware
//	api*.go          api: upstream nsqadmin's JSON API and nsqraft's extensions
//	events.go        eventStreams: server-sent events
//	graphite.go      graphite: /render and /api/graphite
//	config.go        configAPI: /config/{opt}
//	probes.go        probes: the health probes and /metrics; metrics.go: the metrics
//	pages.go         pages: page routing and rendering; page_*.go: the individual pages
//	versions.go      the order of nsqd versions
//	internal/series  time series, rates and the leader log
//	internal/audit   the audit log, shared through the nsqlookupds' journal
//	internal/auth    authentication and roles
//	internal/chart   sparklines, charts and leader lanes as SVG
//	templates/       html/template files: layout.html, parts.html, and one for each page
//	assets/          one stylesheet, one script and one icon
//
// Routes and metrics must be declared in this directory, because the surface and reference tests
// in interop scan it for them.
//
// Goroutines: Open starts those of the Poller, the recorder, the journal, the silences, the
// notifier and the HTTP server, and Close waits for them. Each client list request has one until
// the nsqd responds. A peek starts one for each nsqd and waits for them.
package nsqadmin
