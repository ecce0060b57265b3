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
func (l *Client) Farewell() {
	self := l.config.Identity()
	bye := fmt.Sprintf("BYE %s %s", net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort)), self.Instance)
	if l.config.Token != "" {
		bye += " " + l.config.Token
	}
	bye += "\n"
	ctx, cancel := context.WithTimeout(context.Background(), farewellTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, k := range l.list() {
		if k.isNsqraft() {
			all.Go(func() { k.sendLine(ctx, bye) })
		}
	}
	all.Wait()
}

// sendLine sends a line and waits for any response. Errors are ignored, because a lost BYE only
// causes an unnecessary report of an absent nsqd.
func (k *link) sendLine(ctx context.Context, line string) {
	conn, preamble, err := k.dial(ctx)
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
func (k *link) isNsqraft() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return Ours(k.peer.Version)
}

// Ours reports whether version is that of an nsqraft daemon, as opposed to upstream NSQ.
func Ours(version string) bool { return strings.Contains(version, "+raft") }
