package lookupd

import (
	"net"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// Two connections under one name are an nsqd that has connected again, whose older
// connection is half dead, or two nsqds that announce the same address: cloned hosts, two
// installations behind one. Nobody can say which when the second identifies, but the
// older one of two nsqds will be heard again. Until then the older session is set aside
// if both may be one nsqd, so that what that one has no more vanishes at once.

// rivalAge is how old a rival is before what comes on the older connection proves that
// there are two: this process may have been stopped, and read old commands.
const rivalAge = time.Second

// probing finds out within 3 s that a connection has no other end any more.
var probing = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 2}

// A rival has identified as the same nsqd on a later connection.
type rival struct {
	info  *fsmpb.Producer
	since time.Time
}

// open opens the session in the registry, beside the older ones of its name.
func (s *session) open(older []*session) answer {
	if s.reg.CommandSet() < 2 {
		return s.propose(fsm.OpenSession(s.id.Serial, s.info))
	}
	s.beginRound()
	for _, o := range older {
		// A deferred SetAside could hide the nsqd before its new registrations are committed.
		if !s.round.deferred && !o.heard.Load() && mayBeOne(o.info, s.info) {
			s.reg.Submit(s.round.ctx, fsm.SetAside(o.id.Serial))
		}
		o.rival.Store(&rival{s.info, time.Now()})
		if tcp, ok := o.conn.(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(probing)
		}
	}
	return s.propose(fsm.OpenBeside(s.id.Serial, s.info))
}

// mayBeOne reports whether two connections to this member may be of one nsqd.
func mayBeOne(a, b *fsmpb.Producer) bool {
	return fsm.SameNsqd(a, b) && hostOf(a.RemoteAddress) == hostOf(b.RemoteAddress)
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}

// speak notes that a command has come. If another nsqd has connected under this one's
// name, there are two.
func (s *session) speak() {
	r := s.rival.Load()
	if r == nil || time.Since(r.since) < rivalAge {
		return
	}
	s.rival.Store(nil)
	s.setActive(true)
	if !s.heard.Swap(true) && !fsm.SameProcess(s.info, r.info) {
		s.logger.Warn("two connected nsqds announce the same address, and consumers find only one of them; give each nsqd its own --broadcast-address or ports",
			"address", fsm.ProducerID(s.info), "one", fsm.Whereabouts(s.info), "other", fsm.Whereabouts(r.info))
	}
}

// missPings is called when two PINGs have not come.
func (s *session) missPings() error {
	s.missedAt = time.Now().Add(missedRetry)
	if s.rival.Load() != nil {
		return errReplaced
	}
	// A link that was cut in silence, and an nsqd that has ended on all others: it
	// would be listed for --inactive-producer-timeout.
	p := s.reg.View().Producer(fsm.ProducerID(s.info))
	if s.among && s.silent == nil && p != nil && len(p.Sessions()) == 1 {
		s.fallSilent()
	}
	return nil
}
