package config

import (
	"strings"
	"time"

	"nsqraft/internal/cli/typed"
)

// rules are the exceptions in how the value of an option is read.
type rules struct {
	verbatim bool // surrounding spaces are part of the value
	filled   bool // an empty value is an error, because it would disable access control
	repeats  bool // a string of comma-separated addresses, to which a repeated flag adds
	shared   bool // client libraries read the variable too, so the file takes precedence
	size     bool // a number of bytes, which may have a unit
	percent  bool // an integer that may end in %

	// Upstream NSQ runs with these mistakes in a configuration file, so they are warnings.
	anyType  bool // a value of the wrong type is ignored
	inverted bool // an integer is a bool: 0 is true, and every other number is false

	split func(string) []string // divides one text into list elements; nil: typed.List

	// typical is the usual magnitude of a duration; see unitWarning. If it is 0, optionsOf sets it to
	// the default, so only durations whose default is 0 need a rule.
	typical time.Duration
}

// rulesOf holds the rules of all programs by flag name. They are not struct tags, because
// tags are part of the daemons' exported API.
var rulesOf = map[string]rules{
	"log-prefix":        {verbatim: true, anyType: true},
	"auth-http-address": {filled: true, split: splitURLs},
	"auth-file":         {filled: true},
	"admin-user":        {filled: true, split: splitUsers},
	"join":              {repeats: true},
	"tcp-address":       {shared: true},
	"http-address":      {shared: true},

	"disk-reserve":           {size: true},
	"max-body-size":          {size: true},
	"max-bytes-per-file":     {size: true},
	"max-msg-size":           {size: true},
	"max-output-buffer-size": {size: true},
	"mem-queue-bytes":        {size: true},
	"statsd-udp-packet-size": {size: true},
	"copies-disk-percent":    {percent: true},

	"drain-timeout":             {typical: time.Minute},
	"max-defer-timeout":         {typical: time.Hour},
	"takeover-after-stop":       {typical: 10 * time.Minute},
	"raft-heartbeat-timeout":    {typical: time.Second},
	"raft-election-timeout":     {typical: time.Second},
	"raft-leader-lease-timeout": {typical: time.Second},

	"deflate":                  {inverted: true},
	"snappy":                   {inverted: true},
	"statsd-mem-stats":         {inverted: true},
	"statsd-exclude-ephemeral": {inverted: true},
	"proxy-graphite":           {inverted: true},

	"verbose":                    {anyType: true},
	"worker-id":                  {anyType: true},
	"broadcast-address":          {anyType: true},
	"https-address":              {anyType: true},
	"lookupd-tcp-address":        {anyType: true},
	"lookupd-http-address":       {anyType: true},
	"nsqd-http-address":          {anyType: true},
	"statsd-address":             {anyType: true},
	"statsd-prefix":              {anyType: true},
	"statsd-counter-format":      {anyType: true},
	"statsd-gauge-format":        {anyType: true},
	"graphite-url":               {anyType: true},
	"notification-http-endpoint": {anyType: true},

	"e2e-processing-latency-percentile":    {anyType: true},
	"http-client-tls-insecure-skip-verify": {anyType: true}, // not inverted: 0 must not disable verification
}

// splitURLs divides text at commas, except at those within the path or query of a URL.
func splitURLs(text string) []string {
	list := []string{}
	for _, part := range typed.List(text) {
		if last := len(list) - 1; last >= 0 && typed.Endpoint(part) != nil {
			if _, rest, _ := strings.Cut(list[last], "://"); strings.ContainsAny(rest, "/?") {
				list[last] += "," + part
				continue
			}
		}
		list = append(list, part)
	}
	return list
}

// splitUsers divides text at commas and also keeps it whole: upstream NSQ reads a text such
// as "CN=ann,O=example" as one name.
func splitUsers(text string) []string {
	list := typed.List(text)
	if len(list) > 1 {
		list = append(list, text)
	}
	return list
}

// controlsAccess reports whether the command-line argument arg is a flag that configures
// TLS, authentication or authorization.
func controlsAccess(arg string) bool {
	name := strings.TrimLeft(arg, "-–—")
	for _, prefix := range []string{
		"tls-", "raft-tls-", "lookupd-tls", "auth-", "acl-", "admin-user", "allow-config-", "operator-", "disable-message-view",
	} {
		if dashed(arg) && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}
