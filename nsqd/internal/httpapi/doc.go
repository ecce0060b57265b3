// Package httpapi serves nsqd's HTTP API: upstream's endpoints, health probes, message browsing and
// message replication. API.Routes lists the routes, and routeRoles the role that each requires.
// Listeners owns the HTTP and HTTPS ports.
//
// The handlers parse parameters and map errors; package queue does the work. The router is in
// nsqraft/internal/server/httpapi, which the name httpapi refers to in this package's files.
package httpapi
