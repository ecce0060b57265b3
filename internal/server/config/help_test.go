package config

import (
	"errors"
	"flag"
	"strings"
	"testing"
)

func TestHelpShowsOneDefault(t *testing.T) {
	opts := struct {
		Host string `flag:"host" usage:"address to advertise (default: the OS hostname)"`
		Dir  string `flag:"dir" usage:"data directory (default: the working directory)"`
	}{Host: "queue1"}
	var help strings.Builder
	if _, err := Load("nsqd", &opts, []string{"--help"}, nil, &help); !errors.Is(err, flag.ErrHelp) {
		t.Fatalf("got error %v, want %v", err, flag.ErrHelp)
	}
	for _, want := range []string{
		"address to advertise; if not set: the OS hostname (default \"queue1\")\n",
		"data directory (default: the working directory)\n",
	} {
		if !strings.Contains(help.String(), want) {
			t.Errorf("the help lacks %q:\n%s", want, &help)
		}
	}
}

func TestDaemonsHaveHelp(t *testing.T) {
	for _, app := range []string{"nsqd", "nsqlookupd", "nsqadmin"} {
		if h := helpOf[app]; !strings.HasPrefix(h.Description, app+" ") || !strings.Contains(h.Example, app+" --") {
			t.Errorf("%s lacks a description or an example: %+v", app, h)
		}
	}
}
