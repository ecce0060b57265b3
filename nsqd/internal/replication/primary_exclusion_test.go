package replication

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestMissingReplicaNamesTheExcludedNSQDs(t *testing.T) {
	for want, refused := range map[string][]string{
		"no other nsqd is eligible": nil,
		"10.0.0.5, 10.0.0.6; if they are yours, add their hosts to --allow-config-from-cidr": {"10.0.0.5", "10.0.0.6"},
	} {
		p := &Primary{o: &Options{Log: hclog.NewNullLogger(), Refused: func() []string { return refused }}}
		p.noteCandidates(nil, false, nil)
		if got := p.placement.linkProblem; !strings.Contains(got, want) {
			t.Errorf("the problem is %q, want %q", got, want)
		}
	}
}
