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
//	server.go        Server: New, Open, Close, and its goroutines
//	routes.go        middleware, and dispatch to the API or the pages
//	certificates.go  TLS for browsers and for daemons
//	auth.go          authentication and roles
//	record.go        records each View in the history, the leader log and the audit log
//	history.go       time series of depth, messages, finishes and in-flight messages
//	rates.go         rates computed from counters
//	reigns.go        the leaders of the nsqlookupd cluster over time
//	activity.go      the audit log: actions, elections and daemon state changes
//	journal.go       sharing the audit log through the nsqlookupds' journal
//	actions.go       administrative actions: validate, perform, record, notify
//	notify.go        the webhook of --notification-http-endpoint
//	clients.go       client lists, fetched on demand
//	messages.go      publishing, and peeking at new messages
//	api.go           upstream nsqadmin's JSON API; api_views.go, api_nodes.go: its responses
//	api_more.go      API extensions: overview, cluster, activity, history, topic lists
//	events.go        server-sent events
//	graphite.go      /render and /api/graphite
//	config.go        the /config API; setup.go: the options as pages show them
//	metrics.go       /metrics and the probes
//	pages.go         page routing and rendering; page_*.go: the individual pages
//	verdict.go       the health banner and the list of problems with their remedies
//	chart.go         sparklines, charts and leader lanes as SVG
//	format.go        formatting of numbers, sizes and times
//	templates/       html/template files: layout.html, parts.html, and one for each page
//	assets/          one stylesheet, one script and one icon
//
// Goroutines: Open starts those of the Poller, record, the journal, the notifier and the HTTP
// server, and Close waits for them. Each client list request has one until the nsqd responds. A
// peek starts one for each nsqd and waits for them.
package nsqadmin
