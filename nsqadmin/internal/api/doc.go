// Package api is nsqadmin's JSON API: upstream nsqadmin's routes, nsqraft's extensions, the event
// stream and the Graphite routes.
//
// Handlers convert requests to calls of package backend, and its results to JSON. Routes, JSON keys and
// error codes are released. Package nsqadmin authenticates each request and checks the role of its
// route first, so a new route needs an entry in routeRoles there.
package api
