package main

import (
	"regexp"
	"testing"
	"testing/synctest"

	"nsqraft/internal/server/config"
	"nsqraft/internal/server/logline"
	"nsqraft/internal/server/lookupdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

// unwantedAtStart matches the log lines that a standalone nsqlookupd must not write.
var unwantedAtStart = regexp.MustCompile(`WARNING|ERROR|raft: |leader`)

func TestSimulatedStandaloneStartLogsNoRaftMessageOrWarning(t *testing.T) {
	for name, flags := range map[string][]string{
		"in memory": nil,
		"data path": {"--data-path=" + t.TempDir()},
	} {
		synctest.Test(t, func(t *testing.T) {
			for _, start := range []string{"start", "restart"} {
				if log := logOfRun(t, flags); unwantedAtStart.MatchString(log) {
					t.Errorf("%s, %s: want no warning or Raft message:\n%s", name, start, log)
				}
			}
		})
	}
}

// logOfRun runs a server on an in-memory network until it is ready, and returns its log.
func logOfRun(t *testing.T, flags []string) string {
	t.Helper()
	out := new(nsqtest.Output)
	opts := program.Defaults()
	if _, err := config.Load(program.Name, opts, append(flags, "--broadcast-address=127.0.0.1"), noEnv, out); err != nil {
		t.Fatal(err)
	}
	if warnings, err := opts.Check(); err != nil || len(warnings) > 0 {
		t.Fatalf("the options have the warnings %q and the error %v, want none", warnings, err)
	}
	log, err := logline.New(logline.Options{Level: opts.Common().LogLevel, Output: out})
	if err != nil {
		t.Fatal(err)
	}

	server := lookupd.NewInEnv(&opts.(*options).Options, log, lookupdenv.Env{Listen: nsqtest.NewNetwork().Listen})
	if err := server.Open(); err != nil {
		t.Fatal(err)
	}
	out.Await(t, "INFO: ready")
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	return out.String()
}
