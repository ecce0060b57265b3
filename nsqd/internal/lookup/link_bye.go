package lookup

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

// farewellTimeout bounds how long an exiting nsqd waits for the nsqlookupds.
const farewellTimeout = 500 * time.Millisecond

// Farewell sends BYE to the nsqraft nsqlookupds. It is called after Close if the nsqd has no
// messages left. Without BYE, they remember the nsqd as absent. Upstream nsqlookupd does not
// support this command.
func (c *Client) Farewell() {
	self := c.config.Identity()
	bye := fmt.Sprintf("BYE %s %s", net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort)), self.Instance)
	if c.config.Token != "" {
		bye += " " + c.config.Token
	}
	bye += "\n"
	ctx, cancel := context.WithTimeout(context.Background(), farewellTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, l := range c.list() {
		if l.isNsqraft() {
			all.Go(func() { l.sendLine(ctx, bye) })
		}
	}
	all.Wait()
}

// sendLine sends a line and waits for any response. Errors are ignored, because a lost BYE only
// causes an unnecessary report of an absent nsqd.
func (l *link) sendLine(ctx context.Context, line string) {
	conn, preamble, err := l.dial(ctx)
	if err != nil {
		return
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(farewellTimeout))
	if _, err := conn.Write([]byte(preamble + line)); err == nil {
		wire.ReadBody(bufio.NewReader(conn), maxAnswer) // only waits for the response
	}
}

// isNsqraft reports whether the nsqlookupd's last IDENTIFY response had an nsqraft version.
func (l *link) isNsqraft() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Ours(l.peer.Version)
}

// Ours reports whether version is that of an nsqraft daemon, as opposed to upstream NSQ.
func Ours(version string) bool { return strings.Contains(version, "+raft") }
