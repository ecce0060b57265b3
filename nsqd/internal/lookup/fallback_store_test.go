package lookup

import (
	"bytes"
	"crypto/tls"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// See fakeMembers.run for the scripts.
func TestFallbackAfterARestart(t *testing.T) {
	for _, tt := range []struct{ name, configured, script string }{
		{"healthy member", "a", "file exists; restart; 1m a; got connect a"},
		{"member down", "a", "a down; restart; 600ms b c; restart; 600ms b c; a up; 14s a"},
		{"member frozen", "a", "a frozen; restart; 5s; 600ms b c"},
		{"member without its data", "a", "a pending; a joins; restart; 600ms a b c; restart; 600ms a b c"},
		{"one of two configured members down", "a b", "a down; restart; 1m b; got FALLBACK"},
		{"two clusters", "a d", "a down; d down; restart; 600ms b c e"},
		{"upstream nsqlookupd besides", "", "d joins; restart a d; 1s a d; a down; restart; 600ms b c d"},
		{"load balancer moved", "lb", "lb b; restart; 1s b; b down; restart; 600ms a c"},
		{"member added before", "a", "d joins one; 4s a; a down; restart; 600ms b c d"},
		{"member removed before", "a", "c joins; 4s a; a down; restart; 1m b; got connect a b"},
		{"all members replaced in a fallback", "a", "a down; d joins one; 4s b c d; b joins; c joins; 4s d; restart; 600ms d"},
		{"member added while stopped", "a", "exit; a down; d joins one; restart; 1s b c d"},

		{"addresses reused", "a", "a down; b joins two; c joins; restart; 1m; got IDENTIFY a"},
		{"cluster replaced", "a", "exit; a joins two; restart; 1m a; got connect a; a down; restart; 600ms d e"},
		{"forced recovery from the configured member", "a", "exit; a joins new; restart; 1s a; file missing; got connect a"},
		{"forced recovery from another member", "a", "a down; b joins new; c down; restart; 1m; a joins new; a up; 1s a; a down; restart; 600ms b"},
		{"standalone now", "a", "exit; a joins; restart; 1s a; file missing; a down; restart; 1m; got connect a"},

		{"another address", "a", "a down; d down; restart d; 1m; got connect a d; restart a; 600ms b c"},
		{"another address of the same member", "a", "a down; restart lb; 1m; got connect a"},
		{"an additional address", "a", "a down; restart a d; 600ms b c d"},
		{"list changed at run time", "a", "configure d; 3s d; a down; restart; 1m; got FALLBACK"},

		{"all members configured", "a b c", "file missing; 2m a b c; file missing"},
		{"all members configured later", "a", "restart a b c; 1s a b c; file missing"},
		{"a member joins those configured", "a b c", "d joins one; 4s a b c; file exists; d joins; 4s a b c; file missing"},
		{"late member by another name", "", "a down; restart lb b c; 50s b c; file missing; a up; 2m a b c; file missing"},
		{"address of a former member", "", "c joins; c down; restart a c; 71s a; a down; restart; 600ms b"},

		{"read-only disk", "", "disk read-only; restart a; 1m a; file missing; disk working; 10s a; file exists"},
		{"unreadable disk", "a", "disk unreadable; a down; restart; 1m; disk working; 1m; restart; 600ms b c"},
		{"hung write", "", "disk hanging; configure a; 0s a; a down; 600ms b c; disk working; file exists"},
		{"hung read", "a", "disk hanging; restart; 0s a; a down; 600ms b c"},
		{"slow read", "a", "disk hanging; a down; restart; 1m; disk working; 0s b c"},
		{"slow read of a removed member", "a b", "d joins one; 4s a b; disk hanging; d joins; b down; restart; 1s a; disk working; 1s a; a down; 1m c; got connect a b c"},
		{"slow read of a replaced cluster", "a", "disk hanging; a joins; restart; 1s a; a down; 1s; disk working; 1m; got connect a"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newFakeMembers(t, tt.configured, nil).run(tt.script) })
		})
	}
}

func TestSlowHealthyStartOpensNoFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeMembers(t, "a", nil)
		f.network.Slow(400*time.Millisecond, 1<<20)
		f.run("restart; 1m a; got connect a")
	})
}

func TestStoredMembersApplyOnlyToTheSameNSQD(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"host name":         func(c *Config) { changeIdentity(c).Hostname = "test" },
		"broadcast address": func(c *Config) { changeIdentity(c).BroadcastAddress = "test" },
		"TCP port":          func(c *Config) { changeIdentity(c).TCPPort++ },
		"HTTP port":         func(c *Config) { changeIdentity(c).HTTPPort++ },
		"TLS":               func(c *Config) { c.TLS = func() *tls.Config { return new(tls.Config) } },
		"token":             func(c *Config) { c.Token = "secret" },
		"follow":            func(c *Config) { c.Follow = true },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeMembers(t, "a", nil)
				f.change = change
				f.run("a down; restart; 1m; exit; got connect a")
				f.change = nil
				f.run("restart; 600ms b c")
			})
		})
	}
}

// changeIdentity returns the identity that c reports from now on.
func changeIdentity(c *Config) *wire.Identity {
	id := c.Identity()
	c.Identity = func() wire.Identity { return id }
	return &id
}

func TestUnusableHintFileIsIgnoredAndReplaced(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":         func([]byte) []byte { return nil },
		"truncated":     func(b []byte) []byte { return b[:len(b)/2] },
		"wrong address": func(b []byte) []byte { return bytes.Replace(b, []byte("b:4160"), []byte("d:4160"), 1) },
		"later format":  func(b []byte) []byte { return bytes.Replace(b, []byte(`"format":1`), []byte(`"format":2`), 1) },
		"too large":     func(b []byte) []byte { return slices.Concat(b, bytes.Repeat([]byte(" "), maxHintFile)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeMembers(t, "a", nil)
				f.disk.Overwrite(hintFile, damage(f.stored()))
				f.run("a down; restart; 1m; got connect a")
				if n := strings.Count(f.log.String(), "ignoring the stored cluster members"); n != 1 {
					t.Errorf("the damage is logged %d times, want once:\n%s", n, f.log)
				}
				f.run("a up; 1s a; a down; restart; 600ms b c")
			})
		})
	}
}

func TestFullDiskKeepsTheStoredMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeMembers(t, "a", nil)
		f.disk.KeepFull()
		f.run("d joins one; 5m a")
		if n := strings.Count(f.log.String(), "failed to store the cluster members"); n != 1 {
			t.Errorf("the failure is logged %d times, want once:\n%s", n, f.log)
		}
		if files := f.disk.Files(); len(files) != 1 {
			t.Errorf("the files are %v, want only %s", files, hintFile)
		}
		f.run("a down; restart; 1s b c d")
	})
}

func TestUnchangedMembersAreNotWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeMembers(t, "a", nil)
		f.run("disk read-only; restart; 1m a; a down; 1s b c; restart; 1m b c; a up; 1m a")
		if strings.Contains(f.log.String(), "failed to store") {
			t.Errorf("the nsqd has tried to write:\n%s", f.log)
		}
	})
}

func TestStoredMembersSurviveAPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeMembers(t, "a", nil)
		f.stop()
		f.disk.LosePower()
		f.run("a down; restart; 600ms b c")
	})
}

func TestStopAbandonsOnlyAHungFileOperation(t *testing.T) {
	for name, script := range map[string]string{"read": "disk hanging; restart", "write": "disk hanging; d joins one; 2s a"} {
		for _, tt := range []struct{ hung, recovers, want time.Duration }{
			{hintTimeout, time.Hour, 0},
			{0, time.Hour, hintTimeout},
			{0, time.Millisecond, time.Millisecond},
		} {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeMembers(t, "a", nil)
				f.run(script)
				time.Sleep(tt.hung)
				recovery := time.AfterFunc(tt.recovers, func() { f.disk.SetCondition(simdisk.Working) })
				defer recovery.Stop()

				begun := time.Now()
				f.client.Close()
				closed := time.Since(begun)
				f.client.Release()
				if released := time.Since(begun); closed > 0 || released != tt.want {
					t.Errorf("%s that has hung for %v: closed after %v and released after %v, want 0s and %v", name, tt.hung, closed, released, tt.want)
				}
			})
		}
	}
}

// Never regenerate the fixture: every later version must read it.
func TestHintFileFormat1(t *testing.T) {
	path := filepath.Join("testdata", "members-1", hintFile)
	want := &hints{
		Owner:      hintOwner{Hostname: "nsq1", BroadcastAddress: "nsq1.example.com", TCPPort: 4150, HTTPPort: 4151, TLS: true},
		Configured: map[string]hintedMember{"localhost:4160": {Cluster: "5f0c1e7a", Node: "n1"}},
		Clusters: map[string]memberAddresses{"5f0c1e7a": {
			"n1": {"nsq1.example.com:4160"},
			"n2": {"nsq2.example.com:4160", "10.0.0.2:4160"},
			"n3": nil,
		}},
	}
	if got, err := readHints(datadir.OS, path); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v; want %+v", got, err, want)
	}
	if content, err := os.ReadFile(path); err != nil || !bytes.Equal(want.encode(), content) {
		t.Errorf("this version writes %s, but the fixture is %s, %v", want.encode(), content, err)
	}
}
