package lookup

import "slices"

// linksByKind returns the links of SetAddresses and Config.Follow, and the fallback links.
func (c *Client) linksByKind() (regular, fallbacks []*link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.links), slices.Clone(c.fallbacks)
}

// addFallback starts a fallback link. It does nothing after Close.
func (c *Client) addFallback(t *target) {
	c.log.Warn("LOOKUP("+t.addresses[0]+"): falling back to this member, because no configured member of its cluster commits registrations",
		"member", t.node)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	l := newFallbackLink(c, t)
	c.fallbacks = append(c.fallbacks, l)
	c.updateSources()
	c.wg.Go(l.subscribe)
	c.wg.Go(func() {
		l.run()
		signal(c.fallback.wake)
	})
}

// dropEndedFallbacks removes the fallback links that have ended. After Close, it keeps them for Farewell.
func (c *Client) dropEndedFallbacks() {
	var ended []*link
	c.mu.Lock()
	for _, l := range c.fallbacks {
		if !c.closed && l.ctx.Err() != nil {
			ended = append(ended, l)
		}
	}
	if len(ended) > 0 {
		c.fallbacks = slices.DeleteFunc(c.fallbacks, func(l *link) bool { return slices.Contains(ended, l) })
		c.updateSources()
	}
	c.mu.Unlock()

	for _, l := range ended {
		c.log.Info("LOOKUP("+l.addr+"): the fallback to this member has ended", "member", l.target.node)
	}
	if len(ended) > 0 {
		c.reconsiderTrust()
	}
}
