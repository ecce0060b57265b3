package env

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/testing/nsqtest"
)

// TestCompose starts the project in deploy/compose, injects faults and stops it. It requires the
// image that deploy/docker/build.sh builds.
func TestCompose(t *testing.T) {
	if os.Getenv("NSQRAFT_IMAGE") == "" {
		t.Skip("needs a Docker Engine, and the name of an image in NSQRAFT_IMAGE")
	}
	for _, name := range []string{"N1", "N2", "N3", "D1", "D2", "A"} {
		for _, kind := range []string{"TCP", "HTTP"} {
			_, port, _ := net.SplitHostPort(nsqtest.FreeAddress(t))
			t.Setenv(fmt.Sprintf("%s_%s_PORT", name, kind), port)
		}
	}
	e, err := OpenCompose(waitContext(t), ComposeOptions{Dir: t.TempDir(), File: "../../../deploy/compose/compose.yaml", MinTimeout: nsqtest.Timeout})
	manage(t, e, err)
	if got := fmt.Sprint(namesOf(e.Nodes()), namesOf(e.NSQDs())); got != "[n1 n2 n3] [nsqd1 nsqd2]" {
		t.Fatalf("services %s, want [n1 n2 n3] [nsqd1 nsqd2]", got)
	}
	for _, f := range []Fault{
		{Kind: Kill, Targets: []string{"n1"}},
		{Kind: Stop, Targets: []string{"n2"}},
		{Kind: Pause, Targets: []string{"n3", "nsqd1"}},
		{Kind: Isolate, Targets: []string{"n1"}},
		{Kind: Mute, Targets: []string{"n2"}},
		{Kind: Wipe, Targets: []string{"n1"}},
	} {
		if why := e.Missing(f.Kind); why != "" {
			t.Logf("skipping %s: %s", f, why)
			continue
		}
		begin(t, e, f)
		end(t, e, f)
	}
	begin(t, e, Fault{Kind: Kill, Targets: []string{"n1"}})
	begin(t, e, Fault{Kind: Pause, Targets: []string{"n2"}})
	must(t, e.Heal(waitContext(t)))
	awaitHealthy(t, e)
	begin(t, e, Fault{Kind: Pause, Targets: []string{"n2"}}) // ended by Close
}

func TestOpenComposeRejectsUnknownProject(t *testing.T) {
	// This docker succeeds without output, like an engine without containers.
	bin := t.TempDir()
	must(t, os.WriteFile(filepath.Join(bin, "docker"), []byte("#!/bin/sh\n"), 0o700))
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	_, err := OpenCompose(waitContext(t), ComposeOptions{Dir: t.TempDir(), Project: "nsqdrill-nothing", MinTimeout: nsqtest.Timeout})
	if want := "no container of project nsqdrill-nothing"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("OpenCompose = %v, want %q", err, want)
	}
}

func TestContainerThatRequiresTLSGetsHTTPSAddress(t *testing.T) {
	for command, want := range map[string]string{"nsqlookupd": "127.0.0.1:4161", "nsqlookupd --tls-required": "https://127.0.0.1:4161", "nsqlookupd --tls-required=false": "127.0.0.1:4161"} {
		e := &Compose{opts: ComposeOptions{Shown: credentials.Credentials{LookupdToken: "TOKEN"}}, services: make(map[string]string)}
		var c container
		text := `{"Config": {"Cmd": ["` + strings.ReplaceAll(command, " ", `", "`) + `"]}, "NetworkSettings": {"Ports": {"4160/tcp": [{"HostPort": "4160"}], "4161/tcp": [{"HostPort": "4161"}]}}}`
		must(t, json.Unmarshal([]byte(text), &c))
		must(t, e.addContainer(c))
		if n := e.Nodes()[0]; n.HTTP != want || n.Shown.LookupdToken != "TOKEN" {
			t.Errorf("%s: %+v, want %s", command, n, want)
		}
	}
}
