package config

import (
	"io"
	"os"
	"strings"
	"testing"
)

func TestMisspelledSecurityVariables(t *testing.T) {
	type secured struct {
		AuthFile   string `flag:"auth-file"`
		Cert       string `flag:"tls-cert"`
		Required   bool   `flag:"tls-required"`
		LookupdTLS bool   `flag:"lookupd-tls"`
		Prefix     string `flag:"log-prefix"`
	}
	for _, tt := range []struct {
		words string // variables and flags
		meant string // the variable that the error names; "" if there is no error
		warns bool
	}{
		{words: "NSQD_AUTHFILE=f", meant: "NSQD_AUTH_FILE"},
		{words: "NSQD_AUTH_FLIE=f", meant: "NSQD_AUTH_FILE"},
		{words: "NSQD_AUTH_FIEL=f", meant: "NSQD_AUTH_FILE"},
		{words: "NSQD_AUTH_FILES=f", meant: "NSQD_AUTH_FILE"},
		{words: "nsqd_auth-file=f", meant: "NSQD_AUTH_FILE"},
		{words: "NSQD_TLS_REQUIRE=true", meant: "NSQD_TLS_REQUIRED"},
		{words: "NSQD_TLS_REQUIRAD=1", meant: "NSQD_TLS_REQUIRED"},
		{words: "NSQD_AUTHFILE=f --auth-file=f", warns: true},
		{words: "NSQD_AUTHFILE=f NSQD_AUTH_FILE=f", warns: true},
		{words: "NSQD_TLS_CERT_FILE=f", warns: true},
		{words: "NSQD_TLS_REQUIRE=false NSQD_AUTHFILE="},
		{words: "NSQD_LOGPREFIX=p NSQD_ARGS=x NSQD_VERSION=1 NSQD_LOOKUPD_TCP=h NSQD_LOOKUPD_HOST=h NSQ_TLS_CERT=f NSQADMIN_AUTHFILE=f"},
		{words: "NSQD_SERVICE_HOST=h NSQD_SERVICE_PORT=4150 NSQD_PORT=tcp://h:4150 NSQD_PORT_4150_TCP=tcp://h:4150"},
		{words: "NSQD_TLS_PORT=tcp://h:4152 NSQD_TLS_SERVICE_PORT_HTTPS=4152 NSQD_AUTH_SERVICE_HOST=h NSQD_AUTH_PORT_80_TCP_ADDR=h NSQD_AUTH_NAME=/a/b NSQD_AUTH_ENV_X=y"},
	} {
		t.Run(tt.words, func(t *testing.T) {
			args := []string{"--strict-config"}
			for _, word := range strings.Fields(tt.words) {
				if name, value, _ := strings.Cut(word, "="); dashed(word) {
					args = append(args, word)
				} else {
					t.Setenv(name, value)
				}
			}
			remarks, err := Load("nsqd", &secured{}, args, os.LookupEnv, io.Discard)
			if (err == nil) != (tt.meant == "") || (err != nil && !strings.Contains(err.Error(), "security setting "+tt.meant+",")) {
				t.Errorf("got %v, want an error about %q", err, tt.meant)
			}
			if (len(remarks.Warnings) > 0) != tt.warns {
				t.Errorf("warnings %q, want a warning = %v", remarks.Warnings, tt.warns)
			}
		})
	}
}
