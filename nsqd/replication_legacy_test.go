package nsqd

import (
	"archive/tar"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

// The primaries in the fixtures, which the tests of package legacy describe.
const (
	lostPrimary  = "ZLGGI4XGMLTTQZFEWUSBBCD6YB" // has the topics orders and held
	takenPrimary = "OQWQ65GLDWAEE4H23HX3NKSU2I" // had the topic old
)

// addOldCopies unpacks the replica store of an nsqd of commit 99b70b3 into dir.
func addOldCopies(t *testing.T, dir, fixture string) {
	f, err := os.Open("internal/replication/legacy/testdata/99b70b3-" + fixture + ".tar")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for files := tar.NewReader(f); ; {
		h, err := files.Next()
		if err == io.EOF {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag == tar.TypeReg {
			b, err := io.ReadAll(files)
			path := filepath.Join(dir, h.Name)
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestManualFailoverOfOldCopies(t *testing.T) {
	for fixture, want := range map[string]string{"closed": `200 {"messages":47}`, "killed": `200 {"messages":52}`} {
		o := testkit.Options(t)
		addOldCopies(t, o.DataPath, fixture)
		c := testkit.NewHTTPClient(t, testkit.OpenServer(t, o))
		if got := c.Call("GET /copies", nil); !strings.Contains(got, lostPrimary) {
			t.Errorf("%s: GET /copies returned %s, want it to list %s", fixture, got, lostPrimary)
		}
		if got := c.Call("POST /copies/take?id="+lostPrimary, nil); got != want {
			t.Errorf("%s: got %s, want %s", fixture, got, want)
		}
		if b := c.Stats("topic=orders&channel=b").Topics[0].Channels[0]; b.Depth+int64(b.DeferredCount) != 21 {
			t.Errorf("%s: channel b has %+v, want 21 messages", fixture, b)
		}
		if got := c.Call("GET /copies/taken?id="+takenPrimary, nil); !strings.HasPrefix(got, "200 old:c 2\n") {
			t.Errorf("%s: GET /copies/taken returned %q, want two messages of old:c", fixture, got)
		}
	}
}

func TestOldCopiesNeedPermissionForEveryTopic(t *testing.T) {
	for _, tt := range []struct{ topics, permission, command, want string }{
		{".*", "subscribe", "KEEP A\n", "E_UNAUTHORIZED"}, // before the size is sent
		{"orders", "publish", "KEEP " + lostPrimary + "\n\x00\x00\x00\x09", "E_UNAUTHORIZED"},
		{"orders", "publish", "KEEP " + takenPrimary + "\n\x00\x00\x00\x09", "E_UNAUTHORIZED"},
		{"orders", "publish", "TAKE " + lostPrimary + "\n", "E_UNAUTHORIZED"},
		{"orders", "publish", "TAKEN " + takenPrimary + "\n", "E_UNAUTHORIZED"},
		{"orders|held", "publish", "KEEP " + lostPrimary + "\n" + testkit.Sized(""), "OK"},
		{"old", "publish", "TAKEN " + takenPrimary + "\n", "old:c 2"},
		{"old", "publish", "LINEAGE A\n", "{}"},
		{".*", "publish", "KEEP A\n\x00\x40\x00\x00", "E_BAD_BODY"},
	} {
		testkit.InLab(t, func(o *Options) {
			o.AuthHTTPAddresses, o.MaxMsgSize, o.MaxBodySize, o.MemQueueSize = []string{"auth:1"}, 1000, 10_000, 100
			o.DataPath = t.TempDir()
			addOldCopies(t, o.DataPath, "closed")
		}, func(l *testkit.Lab) {
			l.Replication.Run()
			f := &testkit.FakeAuth{Answers: make(map[string]func(*http.Request) (*http.Response, error))}
			l.Auth().HTTP.Transport = f
			f.SetResponse("auth:1", 200, testkit.Grants(60, `{"topic":"^(`+tt.topics+`)$","channels":[".*"],"permissions":["`+tt.permission+`"]}`))
			p := l.Dial(testkit.AuthCommand("s"))
			p.Want(testkit.Authed)
			p.Send(tt.command)
			if _, got, err := p.Frame(); err != nil || !strings.HasPrefix(string(got), tt.want) {
				t.Errorf("%q with %s on %s: got %q, %v; want %s", tt.command, tt.permission, tt.topics, got, err, tt.want)
			}
		})
	}
}
