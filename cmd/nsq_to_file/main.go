package main

import (
	"context"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"

	"nsqraft/cmd/internal/consume"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/fsutil"
	_ "nsqraft/internal/server/localtime" // file names use local time
	"nsqraft/internal/server/logline"
	"nsqraft/internal/version"
)

const app = "nsq_to_file"

var help = command.Help{
	Description: `nsq_to_file archives the messages of one or more topics in files, one message per line.
It finishes a message only after syncing it to disk. After a crash or a write error,
a message may be written twice.`,
	Example: `# Archive topic orders in hourly gzip files.
nsq_to_file --topic=orders --output-dir=/var/lib/archive --gzip \
  --lookupd-http-address=127.0.0.1:4161`,
}

func main() { command.Main(run) }

func run(ctx context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)

	clients := &clientLog{}
	o := options{source: consume.NewOptions(app, log.New(clients, "", 0))}
	flags := command.NewFlags(app, stderr)
	flags.Help = help
	flags.OnlyFlags = true
	flags.Verbatim = []string{"log-prefix"}
	o.register(flags)
	if code, done := flags.Parse(args, stdout); done {
		return code
	}
	lines := logline.NewQueue(stderr)
	defer lines.Close()
	var level logline.Level
	err := level.UnmarshalText([]byte(o.logLevel))
	log, _ := logline.New(logline.Options{Prefix: o.logPrefix, Level: level, Output: lines}) // fails only for an invalid format
	clients.Logger = log
	var warnings typed.Warnings
	if err == nil {
		err = o.validate(&warnings)
	}
	if err == nil {
		err = o.prepare(&warnings)
	}
	if err != nil {
		log.Log(logline.Fatal, fsutil.ExplainPermission(err, "").Error())
		return 1
	}
	for _, warning := range warnings {
		log.Warn(warning)
	}
	log.Info(app + " v" + version.Version)
	if err := newArchive(&o, log).run(ctx, hup); err != nil {
		log.Log(logline.Fatal, fsutil.ExplainPermission(err, "").Error())
		return 1
	}
	return 0
}
