package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

func TestExplainPermission(t *testing.T) {
	denied := func(path string) error {
		return fmt.Errorf("load: %w", &fs.PathError{Op: "open", Path: path, Err: syscall.EACCES})
	}
	nsq := identity{uid: 998, gid: 997, name: "nsq"}
	const chown = "; the process runs as user 998 (nsq); to give it the directory, run as root: chown -R 998:997 "
	access := func(path string) string {
		return "; the process runs as user 998 (nsq); give that user access to " + path + " and its parent directories"
	}
	for _, tt := range []struct {
		name   string
		id     identity
		err    error
		dir    string
		suffix string
	}{
		{"file in the directory", nsq, denied("/data/nsqd.dat"), "/data/", chown + "/data/"},
		{"the directory itself", nsq, denied("/data"), "/data", chown + "/data/"},
		{"rename", nsq, &os.LinkError{Op: "rename", Old: "/data/a", New: "/data/b", Err: syscall.EPERM}, "/data", chown + "/data/"},
		{"shell syntax in the name", nsq, denied("/a b/it's/f"), "/a b/it's", chown + `'/a b/it'\''s/'`},
		{"sibling with the same prefix", nsq, denied("/data2/key"), "/data", access("/data2/key")},
		{"no directory", nsq, denied("/etc/nsq/key"), "", access("/etc/nsq/key")},
		{"root directory", nsq, denied("/nsqd.dat"), "/", access("/nsqd.dat")},
		{"system directory", nsq, denied("/var/lib/nsqd.dat"), "/var/lib", access("/var/lib/nsqd.dat")},
		{"container", identity{uid: 65532, gid: 65532}, denied("/data/nsqd.dat"), "/data",
			"; the process runs as user 65532; to give it the directory, run as root: chown -R 65532:65532 /data/" +
				"; in a container, you can instead use the image nsqraft:compat, which runs as root, or set fsGroup: 65532 in Kubernetes"},
		{"missing file", nsq, &fs.PathError{Op: "open", Path: "/data/f", Err: syscall.ENOENT}, "/data", ""},
		{"privileged port", nsq, os.NewSyscallError("bind", syscall.EACCES), "/data", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := tt.id.explain(tt.err, tt.dir)
			if want := tt.err.Error() + tt.suffix; got.Error() != want || !errors.Is(got, tt.err) {
				t.Errorf("got  %v\nwant %s", got, want)
			}
			if again := tt.id.explain(got, ""); again != got {
				t.Errorf("a second call changed the error to %v", again)
			}
		})
	}
	if err := ExplainPermission(nil, "/data"); err != nil {
		t.Errorf("ExplainPermission(nil) = %v, want nil", err)
	}
}
