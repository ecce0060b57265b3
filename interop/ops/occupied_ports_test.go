package ops

import (
	"net"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestErrorAboutAnOccupiedPortNamesItsFlag(t *testing.T) {
	t.Parallel()
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	cert, key := harness.Certificate(t, "127.0.0.1")

	for _, tt := range []struct{ app, listeners, flags string }{
		{"nsqlookupd", "tcp http operator-http raft", "--node-id=n1 --broadcast-address=127.0.0.1 --join=wait --data-path=" + t.TempDir()},
		{"nsqd", "tcp http https", "--tls-cert=" + cert + " --tls-key=" + key + " --data-path=" + t.TempDir()},
		{"nsqadmin", "http", "--lookupd-http-address=" + harness.FreeAddr(t)},
	} {
		for occupied := range strings.FieldsSeq(tt.listeners) {
			args := strings.Fields(tt.flags)
			for listener := range strings.FieldsSeq(tt.listeners) {
				address := harness.FreeAddr(t)
				if listener == occupied {
					address = busy.Addr().String()
				}
				args = append(args, "--"+listener+"-address="+address)
			}
			out, exit := harness.RunToExit(t, harness.NSQRaftBin(tt.app), args...)
			if want := "address already in use; check --" + occupied + "-address"; exit != 1 || !strings.Contains(string(out), want) {
				t.Errorf("%s exited with %d, want 1 and %q:\n%s", tt.app, exit, want, out)
			}
		}
	}
}
