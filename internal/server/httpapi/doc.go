// Package httpapi routes the daemons' HTTP requests and encodes their responses as NSQ 1.x
// does.
//
// An endpoint is a Handler: a function from a request to a value or an error. This package
// encodes the result either as plain text or in the "V1" form, whose X-Nsq-Content-Type header
// clients check before they parse the body.
//
// Routing matches the observable behaviour of upstream NSQ's router (httprouter v1.3.0),
// except that HEAD is allowed wherever GET is.
//
// A request body is discarded unless the route was created with V1Body or Handle. A discarded
// body is limited to MaxIgnoredBody; upstream NSQ reads up to 150 MiB into memory.
//
// Responses have no overall timeout, because blocking queries and profiles can take minutes.
// Each write has a timeout; see Listener.
//
// The package starts no goroutine.
package httpapi
