package replication

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
)

func TestPrimaryAsksAnOldReplicaToUpgrade(t *testing.T) {
	frame := func(kind uint32, body []byte) []byte {
		return append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))), kind), body...)
	}
	oldSummary := appendWithHeader(append(binary.BigEndian.AppendUint64(nil, 1), 0), summary{Holder: "OLD"})
	for name, response := range map[string][]byte{
		"version 0.4.0": frame(frameError, []byte("E_INVALID invalid command REPLICATE")),
		"version 0.6.0": frame(frameResponse, oldSummary),
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			p := s.a.process.primary
			old := p.main.node
			p.main.Fail(errRescan)
			l := p.newLink(old, p.o.Self(), false, 0)
			p.main = l
			l.Next()

			err := readResponses(l, &Conn{in: bufio.NewReader(bytes.NewReader(response))})
			l.Work()
			l.Fail(err)
			if status := p.Status(); status.Keeper != "" || !strings.Contains(status.Problem, TooOld(old.HTTP).Error()) {
				t.Errorf("the status is %+v, want no replica and a request to upgrade %s", status, old.HTTP)
			}
		})
	}
}
