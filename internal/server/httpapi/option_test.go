package httpapi

import (
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/logline"
)

func TestLogLevel(t *testing.T) {
	for text, want := range map[string]int{"debug": 1, "info": 2, "warn": 3, "error": 4, "fatal": 5} {
		var level logline.Level
		if err := level.UnmarshalText([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if got := LogLevel(hclog.Level(level)); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}

func TestOptionHidesSecrets(t *testing.T) {
	opts := struct {
		Token string   `flag:"lookupd-token"`
		None  string   `flag:"copies-auth-secret"`
		Auth  []string `flag:"auth-http-address" cfg:"auth_http_addresses"`
	}{"abc", "", []string{"http://u:p@auth:1"}}
	for key, want := range map[string]any{"lookupd_token": "***", "copies_auth_secret": "", "auth_http_addresses": []string{"http://***@auth:1"}} {
		if got, ok := Option(&opts, key); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v, want %v", key, got, ok, want)
		}
	}
	if opts.Auth[0] != "http://u:p@auth:1" {
		t.Errorf("Option modified the original value to %q", opts.Auth[0])
	}
}
