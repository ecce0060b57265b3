package config

import (
	"flag"
	"fmt"
	"regexp"
	"strings"

	"nsqraft/internal/cli/command"
)

// sources ends the description of every daemon.
const sources = `

Options can also be set in environment variables or in a TOML file (--config).
A flag overrides both.`

// helpOf holds the description and the example of each daemon, by program name.
var helpOf = map[string]command.Help{
	"nsqd": {
		Description: `nsqd receives messages from publishers, queues them and delivers them to consumers.
It registers its topics and channels with nsqlookupd, so that consumers can find it.` + sources,
		Example: `# Register with three nsqlookupds.
nsqd --data-path=/var/lib/nsqd \
  --lookupd-tcp-address=lookup1:4160,lookup2:4160,lookup3:4160`,
	},
	"nsqlookupd": {
		Description: `nsqlookupd is the discovery service that tells consumers which nsqds have a topic.
By default it runs standalone and keeps its registry in memory. With --data-path and
either --initial-cluster or --join, it is a member of a Raft cluster that replicates
the registry.` + sources,
		Example: `# Start member n1 of a new cluster of three members.
nsqlookupd --node-id=n1 --broadcast-address=lookup1 --data-path=/var/lib/nsqlookupd \
  --initial-cluster=n1=lookup1:4162,n2=lookup2:4162,n3=lookup3:4162`,
	},
	"nsqadmin": {
		Description: `nsqadmin serves a web UI and a JSON API for monitoring and administering NSQ.` + sources,
		Example: `# Serve the UI at http://127.0.0.1:4171.
nsqadmin --http-address=127.0.0.1:4171 \
  --lookupd-http-address=lookup1:4161,lookup2:4161,lookup3:4161`,
	},
}

// describedDefault matches a default that a usage text describes in words, because its
// value depends on the host.
var describedDefault = regexp.MustCompile(` \(default: ([^()]*)\)$`)

// printUsage writes the help of the daemon to the output of fs. Each flag has at most one
// "(default ...)": if the value is known, a described default becomes part of the sentence.
func printUsage(fs *flag.FlagSet) {
	helpOf[fs.Name()].Print(fs.Output(), fs.Name())
	fs.VisitAll(func(f *flag.Flag) {
		name, usage := flag.UnquoteUsage(f)
		quote := "%s"
		if o, ok := f.Value.(*option); ok {
			if name == "value" {
				name = o.valueName()
			}
			if o.quoted() {
				quote = "%q"
			}
		}
		if name != "" {
			name = " " + name
		}
		switch f.DefValue {
		case "", "0", "0s", "false":
		default:
			usage = describedDefault.ReplaceAllString(usage, "; if not set: $1") + fmt.Sprintf(" (default "+quote+")", f.DefValue)
		}
		fmt.Fprintf(fs.Output(), "  --%s%s\n        %s\n", f.Name, name, strings.ReplaceAll(usage, "\n", "\n        "))
	})
}
