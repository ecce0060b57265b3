//go:build long

package outage

import (
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// The first two nsqds start as each other's replica in one zone. The messages of each lost zone must be
// delivered before that zone returns.
func TestZoneFailureLosesNoAcknowledgedMessage(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if err := Available(); err != nil {
		t.Skip(err)
	}
	s := Scenario{Fault: ZoneLoss, RoundTrip: 2 * time.Millisecond, Backlog: *backlogMB * 1e6, Dir: t.TempDir()}
	s.NSQD, s.NSQLookupd, s.NSQCtl = harness.NSQRaftBin("nsqd"), harness.NSQRaftBin("nsqlookupd"), harness.NSQRaftBin("nsqctl")
	if !*timed {
		s.MemberFlags = harness.MemberFlags()
	}

	result, err := Run(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", result)
}
