// Package testhook gives package testkit access to the unexported settings of an nsqadmin.Server.
// Package nsqadmin assigns its variable.
package testhook

import (
	"time"

	"nsqraft/internal/server/daemonhook"
)

// Settings adapt a server to a test. The zero value is that of production.
type Settings struct {
	Sockets    daemonhook.Sockets // nil functions select TCP; peeks and Graphite always use TCP
	MinTimeout time.Duration      // see backend.Config
}

// A Server is an *nsqadmin.Server, which this package cannot import.
type Server interface{ Open() error }

// Set applies the settings to s. It must precede Open.
var Set func(s Server, settings Settings)
