// Package config fills a struct of options from flags, environment, a TOML file
// and defaults, in this order of precedence:
//
//	--tcp-address=:4160             a flag
//	NSQLOOKUPD_TCP_ADDRESS=:4160    a variable: upper-case program and flag
//	tcp_address = ":4160"           a key of the file that --config names
//	Options{TCPAddress: ":4160"}    the default: the field's value when Load is called
//
// The struct's fields and tags define the options:
//
//	TCPAddress string `flag:"tcp-address" usage:"<addr>:<port> to listen on"`
//	NodeID     int64  `flag:"node-id" cfg:"id" usage:"unique part of message ids"`
//	DryRun     bool   `flag:"dry-run" cfg:"-" usage:"change nothing"`
//
// The file key defaults to the flag name with underscores for dashes. The cfg tag overrides
// it, and cfg:"-" means that there is no key. Fields without a flag tag are ignored, and
// embedded structs are flattened. A `back-quoted` word in the usage text names the value, as
// in the flag package.
//
// A field may be a string, bool, integer, float64, time.Duration, []string, or any type whose
// pointer implements encoding.TextUnmarshaler. If such a type also has the flag package's
// IsBoolFlag method, a flag without a value and a TOML bool are passed to it as the text
// "true" or "false".
//
// A list can be given as comma-separated text, as a repeated flag or as a TOML array. A list
// type may implement its own unmarshalling. A list replaces the list from a source of lower
// precedence; it does not extend it. A duration without a unit is in milliseconds, as in
// upstream NSQ's files, and may cause a warning.
//
// Package typed strips whitespace and quotes around values; rulesOf lists the exceptions. An
// empty environment variable counts as unset, because Compose files and manifests often pass
// empty variables.
//
// The package starts no goroutine and keeps no state.
package config
