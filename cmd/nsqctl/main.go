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
// A command group is in the files that start with its name, such as cluster*.go. A command reads
// the cluster's state as one clusterinfo.View and returns a render.Page, which supports all output
// formats. A destructive command previews its effect and requires a confirmation or --yes. Changes
// are recorded in the cluster's audit log. Package health decides what counts as a problem, so nsqctl
// and nsqadmin agree.
//
// The packages under internal are render (tables, JSON, YAML and CSV), ca (the certificate authority
// of nsqctl tls) and devcluster (the local cluster of nsqctl dev).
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
