package ops

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestDaemonsReportTheNamesOfIgnoredFlags(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.NewCluster(t, func(string) string { return t.TempDir() })
	c.Nodes[1].Args = append(c.Nodes[1].Args, "#", "--tombstone-lifetime=1s")
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	address := harness.FreeAddr(t)
	nsqd := harness.NewProcess(t, "nsqd", harness.NSQRaftBin("nsqd"), "--data-path="+t.TempDir(), "--tcp-address=127.0.0.1:0",
		"--http-address="+address, "#", "--sync-every=1", "--lookupd-token=secret")
	nsqd.MustStart()
	harness.AwaitPing(t, nsqd, address)

	for _, tt := range []struct{ address, target, want string }{
		{address, "/stats?format=json", `"ignored_flags":["lookupd-token","sync-every"]`},
		{c.Nodes[0].HTTP, "/cluster", `"ignored_flags":["tombstone-lifetime"]`}, // of another member
	} {
		harness.Eventually(t, harness.PropagationTimeout, tt.target+" lists the flags", func() error {
			if body := harness.MustSend(t, "GET", tt.address, tt.target, ""); strings.Count(body, tt.want) != 1 {
				return fmt.Errorf("want %s once in %s", tt.want, body)
			}
			return nil
		})
	}
}
