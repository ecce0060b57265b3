// Package testhook gives package testkit access to the unexported settings of an nsqadmin.Server.
// Package nsqadmin sets its variable.
package testhook

import "time"

// A Server is an *nsqadmin.Server, which this package cannot import.
type Server interface{ Open() error }

// SetMinTimeout raises the fixed timeouts of the server's waits for daemons to at least d. It must
// precede Open.
var SetMinTimeout func(s Server, d time.Duration)
