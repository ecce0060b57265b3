// Package nsqadmin is the web UI and JSON API for a set of nsqlookupds and nsqds.
//
// It is not a public API, and may change in any release.
//
// This package holds the options and connects the components. It also holds what concerns the process
// as a whole: TLS, authentication and the role of each route, the health probes, the metrics and
// /config/{opt}. A route without a declared role requires the admin role.
//
// The components are packages under internal. Package backend polls the daemons, checks their health
// and performs actions. Its two front ends, which do not import each other, are api for JSON and web
// for pages. Below them are series (time series), audit (the audit log), auth (users and roles) and
// chart (SVG).
//
// Open starts the HTTP server, the file watcher and the backend's goroutines. Close waits for them.
package nsqadmin
