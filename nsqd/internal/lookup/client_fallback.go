package lookup

import "slices"

// linksByKind returns the links of SetAddresses and Config.Follow, and the fallback links.
func (l *Client) linksByKind() (regular, fallbacks []*link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.links), slices.Clone(l.fallbacks)
}

// addFallback starts a fallback link. It does nothing after Close.
func (l *Client) addFallback(t *target) {
	l.log.Warn("LOOKUP("+t.addresses[0]+"): falling back to this member, because no configured member of its cluster commits registrations",
		"member", t.node)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	k := newFallbackLink(l, t)
	l.fallbacks = append(l.fallbacks, k)
	l.updateSources()
	l.wg.Go(k.subscribe)
	l.wg.Go(func() {
		k.run()
		signal(l.fallback.wake)
	})
}

// dropEndedFallbacks removes the fallback links that have ended. After Close, it keeps them for Farewell.
func (l *Client) dropEndedFallbacks() {
	var ended []*link
	l.mu.Lock()
	for _, k := range l.fallbacks {
		if !l.closed && k.ctx.Err() != nil {
			ended = append(ended, k)
		}
	}
	if len(ended) > 0 {
		l.fallbacks = slices.DeleteFunc(l.fallbacks, func(k *link) bool { return slices.Contains(ended, k) })
		l.updateSources()
	}
	l.mu.Unlock()

	for _, k := range ended {
		l.log.Info("LOOKUP("+k.addr+"): the fallback to this member has ended", "member", k.target.node)
	}
	if len(ended) > 0 {
		l.reconsiderTrust()
	}
}
