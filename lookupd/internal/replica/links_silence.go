package replica

import (
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
)

// maxSilentSessions keeps a probe about as small as one with thoroughPadding. A member with more silent
// sessions reports nothing, because a partial list would vouch for the rest.
const maxSilentSessions = 4096

// silentSessions is implemented by Sessions that share with the other members which of their nsqds have
// missed PINGs. The padded probes carry those lists.
type silentSessions interface {
	SilentSessions() []fsm.SessionID
	RecordSilentSessions(node string, sessions []fsm.SessionID)
}

// silenceReport returns this member's silent sessions for a probe, or nil if it reports nothing.
func (p *linkProber) silenceReport() *peerpb.SilentSessions {
	sessions, ok := p.sessions.(silentSessions)
	if !ok {
		return nil
	}
	silent := sessions.SilentSessions()
	if len(silent) > maxSilentSessions {
		return nil
	}
	report := &peerpb.SilentSessions{Epoch: p.epoch()}
	for _, id := range silent {
		if id.Epoch == report.Epoch {
			report.Serials = append(report.Serials, id.Serial)
		}
	}
	return report
}

// recordSilence passes on the silent sessions of the member from. report may be nil.
func (p *linkProber) recordSilence(from raft.ServerID, report *peerpb.SilentSessions) {
	sessions, ok := p.sessions.(silentSessions)
	if !ok || report == nil || len(report.Serials) > maxSilentSessions {
		return
	}
	silent := make([]fsm.SessionID, len(report.Serials))
	for i, serial := range report.Serials {
		silent[i] = fsm.SessionID{Node: nodeOf(from), Epoch: report.Epoch, Serial: serial}
	}
	sessions.RecordSilentSessions(nodeOf(from), silent)
}
