package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A storedMembers is the data of three nsqlookupds, with one directory for each, and of an nsqd that
// names only one of them, in the directory "nsqd". FreeAddr never returns the stored ports.
type storedMembers struct {
	Hostname   string            // of the nsqd
	TCPPort    int               `json:"tcp_port"`
	HTTPPort   int               `json:"http_port"`
	Configured string            // the ID of the member that the nsqd names
	Addresses  map[string]string // the members' TCP addresses, by ID
}

// open never starts the configured member, so the nsqd can learn the others only from
// nsqd.members.json. They must list a topic that their stored registry lacks.
func (want *storedMembers) open(t *testing.T, name string) {
	reserveStoredPeers(t)
	dir := harness.Unpack(t, name)
	c := newStoredCluster(t, dir)
	for _, n := range c.Nodes {
		if n.ID != want.Configured {
			n.Restart("--raft-address="+storedPeers[n.ID], "--tcp-address="+want.Addresses[n.ID])
		}
	}
	c.WaitReady(c.Running()...)

	data := filepath.Join(dir, "nsqd")
	want.moveToThisHost(t, filepath.Join(data, "nsqd.members.json"))
	flags := []string{"--data-path=" + data, fmt.Sprint("--broadcast-tcp-port=", want.TCPPort), fmt.Sprint("--broadcast-http-port=", want.HTTPPort)}
	harness.StartNSQDWith(t, "ours", flags, want.Addresses[want.Configured]).CreateTopic("new")
	harness.Eventually(t, harness.ReadyTimeout, "the stored members list the nsqd",
		harness.Listed(harness.HTTPAddrs(c.Running()), "new", fmt.Sprint("127.0.0.1:", want.HTTPPort)))
}

// moveToThisHost replaces the host name and the checksum in the file, and keeps all other bytes. An
// nsqd ignores the stored members of another host.
func (want *storedMembers) moveToThisHost(t *testing.T, file string) {
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	checksum := func() uint32 {
		var saved struct{ Document json.RawMessage }
		if err := json.Unmarshal(text, &saved); err != nil {
			t.Fatal(err)
		}
		return crc32.ChecksumIEEE(saved.Document)
	}
	replace := func(format string, old, with any) {
		stored := fmt.Appendf(nil, format, old)
		if bytes.Count(text, stored) != 1 {
			t.Fatalf("the file does not contain %s exactly once:\n%s", stored, text)
		}
		text = bytes.Replace(text, stored, fmt.Appendf(nil, format, with), 1)
	}
	before := checksum()
	replace(`"hostname":%q`, want.Hostname, hostname)
	replace(`"crc32":%d,`, before, checksum())
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}
