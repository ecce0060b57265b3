package config

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"nsqraft/internal/server/envfile"
)

// loadService loads options as a unit with the given environment file does.
func loadService(t *testing.T, text string) (Remarks, error) {
	t.Helper()
	file, err := envfile.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range file.Variables {
		t.Setenv(v.Name, v.Value)
	}
	var opts struct {
		Domain    string   `flag:"failure-domain"`
		Prefix    string   `flag:"log-prefix"`
		Token     string   `flag:"lookupd-token"`
		Lookupds  []string `flag:"lookupd-tcp-address"`
		SyncEvery int      `flag:"sync-every"`
	}
	return Load("nsqd", &opts, envfile.Arguments(os.Getenv("NSQD_ARGS")), file.Lookup, io.Discard)
}

func TestOnlyStrictEnvRejectsMistakes(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"NSQD_SYNC_EVRY=1", "did you mean NSQD_SYNC_EVERY?"},
		{"NSDQ_SYNC_EVERY=1", "did you mean NSQD_SYNC_EVERY?"},
		{"sync_every=1", "did you mean NSQD_SYNC_EVERY?"},
		{"NSQD_ARG=--sync-every=1", "did you mean NSQD_ARGS?"},
		{"NSQD_SYNC_EVERY=", "has no value"},
		{"NSQD_LOOKUPD_TCP_ADDRESS=a:1 b:1", "separate addresses with commas"},
		{"NSQD_LOOKUPD_TCP_ADDRESS=a:1, b:1\nNSQD_LOG_PREFIX=", ""},
		{"NSQD_DURABLE=1", "unknown environment variable NSQD_DURABLE"},
		{"NSQD_FAILURE_DOMAIN=a # rack", "includes a comment"},
		{"NSQD_FAILURE_DOMAIN='a\n", "close the quote"},
		{"NSQD_FAILURE_DOMAIN=a\\\nNSQD_LOOKUPD_TOKEN=hunter2", "assignment of NSQD_LOOKUPD_TOKEN"},
		{"OTHER=\"a\nNSQD_SYNC_EVERY=1", "assignment of NSQD_SYNC_EVERY"},
		{"NSQD_ARGS=--sync-every=5\nNSQD_SYNC_EVERY=1", "the flag --sync-every has another value"},
		{"NSQD_ARGS=--sync-every=1\nNSQD_SYNC_EVERY=1", ""},
		{"SUDO_COMMAND=env NSQD_SYNC_EVERY=1 nsqd\nNSQD_SYNC_EVERY=1", ""},
		{"NSQD_LOG_PREFIX=nsqd #1\nNSQD_LOOKUPD_TOKEN=#a#b", ""},
		{"NSQD_VERSION=1\nNSQD_SERVICE_HOST=h\nNSQ_CONFIG_EXIT_CODE=78\nNSQD_UNUSED=", ""},
	} {
		t.Run(tt.text, func(t *testing.T) {
			if _, err := loadService(t, "NSQD_STRICT_CONFIG=true\n"+tt.text); err != nil {
				t.Errorf("without --strict-env: %v", err)
			}
			_, err := loadService(t, "NSQD_STRICT_ENV=true\n"+tt.text)
			if got := fmt.Sprint(err); (err == nil) != (tt.want == "") || !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

func TestUnclosedQuoteCannotDisableStrictEnv(t *testing.T) {
	for _, start := range []string{"OTHER=\"a\nNSQD_STRICT_ENV=true", `NSQD_STRICT_ENV="true`} {
		t.Run(start, func(t *testing.T) {
			_, err := loadService(t, start+"\nNSQD_LOOKUPD_TOKEN=hunter2\n")
			if got := fmt.Sprint(err); !strings.Contains(got, "close the quote") || strings.Contains(got, "hunter2") {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestRemarksNameTheIgnoredFlags(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"NSQD_ARGS=\"--failure-domain=a \\\n --sync-every=1\"", "[]"},
		{"NSQD_ARGS=\"--failure-domain=a \\ \n --sync-every=1\"", "[sync-every]"},
		{"NSQD_ARGS=\"--failure-domain=a \\\r\n --sync-every=1\"\r\n", "[sync-every]"},
		{"NSQD_ARGS=\"\\\n#--failure-domain=a \\\n --sync-every=1\"", "[sync-every]"},
		{"NSQD_ARGS=x -sync-every 1 --sync-every=1 --lookupd-token -hunter2 -unknown", "[lookupd-token sync-every]"},
		{"NSQD_FAILURE_DOMAIN=\"a\n#NSQD_LOG_PREFIX=p\nNSQD_SYNC_EVERY=1\n", "[sync-every]"},
	} {
		t.Run(tt.text, func(t *testing.T) {
			remarks, err := loadService(t, tt.text)
			if got := fmt.Sprint(remarks.Ignored); err != nil || got != tt.want || (got == "[]") != (len(remarks.Warnings) == 0) {
				t.Errorf("got %+v, %v, want %s", remarks, err, tt.want)
			}
		})
	}
}
