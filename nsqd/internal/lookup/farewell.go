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

	"nsqraft/internal/wire"
)

// farewellTimeout bounds what an nsqd that ends waits for nsqlookupds.
const farewellTimeout = 500 * time.Millisecond

// Farewell tells our nsqlookupds that nobody need miss this nsqd, which has ended its
// registrations and has no message left: from one that ends without it, they remember
// that it is gone. Stock's do not know the word.
func (l *Client) Farewell() {
	self := l.config.Identity()
	bye := fmt.Sprintf("%sBYE %s %s", magicV1, net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort)), self.Instance)
	if l.config.Token != "" {
		bye += " " + l.config.Token
	}
	bye += "\n"
	ctx, cancel := context.WithTimeout(context.Background(), farewellTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, k := range l.list() {
		if k.ours() {
			all.Go(func() { l.say(ctx, k.addr, bye) })
		}
	}
	all.Wait()
}

// say sends a line and waits for its answer, whatever that is: who does not hear it will
// only miss this nsqd for nothing.
func (l *Client) say(ctx context.Context, addr, line string) {
	conn, err := l.connect(ctx, addr)
	if err != nil {
		return
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(farewellTimeout))
	if _, err := conn.Write([]byte(line)); err == nil {
		wire.ReadBody(bufio.NewReader(conn), maxAnswer)
	}
}

// ours reports whether the nsqlookupd said last that it is one of ours.
func (k *link) ours() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return Ours(k.peer.Version)
}

// Ours reports whether a daemon of that version is of this project, not stock's.
func Ours(version string) bool { return strings.Contains(version, "+raft") }
