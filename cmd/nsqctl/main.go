// Command nsqctl inspects and manages an NSQ cluster.
//
// It needs the address of one nsqlookupd, from which it discovers the other members and the
// nsqds. It also works with upstream daemons, which report less information.
//
// Tables and data go to stdout; everything else goes to stderr. Exit codes:
//
//	0  success, or healthy
//	1  failure, or unhealthy
//	2  usage error
//	3  no daemon was reachable
//	4  partial success: some daemons failed
//
// Each command group is in the file of the same name. The other main files are:
//
//	root.go          the program, global flags and exit codes
//	console.go       pages on stdout; notes, errors and hints on stderr
//	connect.go       daemon discovery; view.go: polling the daemons
//	fetch.go         raw GET requests for endpoints that package clusterinfo does not cover
//	confirm.go       --yes, --dry-run and the confirmation prompt
//	action.go        actions shared by topics and channels; results.go: their results
//	policy_edit.go   the preview, confirmation and commit of policy set and rm
//	redrive_plan.go  the source and the message counts of a redrive
//	cluster_page.go  the cluster's health summary and member table
//	problems.go      problems reported by package health, with suggested fixes
//	doctor_nsqds.go  doctor's checks of broadcast addresses, clocks and fsync latency
//	top_rates.go     message rates; top_rows.go: the lists; top_screen.go: the terminal UI
//
// The packages under internal are:
//
//	render      table, JSON, YAML and CSV output, and number formatting
//	ca          the certificate authority of nsqctl tls
//	devcluster  the local development cluster of nsqctl dev
package main

import (
	"context"
	"io"
	"os"

	"nsqraft/internal/cli/command"
)

func main() {
	command.Main(func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
		return run(ctx, args, stdin, stdout, stderr, os.LookupEnv)
	})
}
