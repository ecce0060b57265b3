package overlay_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

var nameSeeds = flag.Int("name-seeds", 4, "number of random histories in TestNamesAreLinearizable")

// A nameSet is a set of the names of one topic. The topic itself is topicBit, and channel i is 2<<i.
type nameSet uint8

const topicBit nameSet = 1

var historyChannels = []string{"a", "b"}

// A nameOperation is one request about the names of a topic, with its response.
type nameOperation struct {
	text    string
	creates nameSet
	pending bool // the creation was not acknowledged
	deletes nameSet
	reads   bool
	seen    nameSet // if reads
}

// nameState is the state of nameModel. A name in pending may appear at any time until it is deleted.
type nameState struct{ present, pending nameSet }

// nameModel is stricter than linearizability, which would let an unacknowledged command take effect
// after a later deletion.
var nameModel = porcupine.Model{
	Init: func() any { return nameState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, op := state.(nameState), input.(nameOperation)
		switch {
		case op.reads:
			return s.present&^op.seen == 0 && op.seen&^(s.present|s.pending) == 0, nameState{op.seen, s.pending}
		case op.pending:
			return true, nameState{s.present, s.pending | op.creates}
		}
		return true, nameState{(s.present | op.creates) &^ op.deletes, s.pending &^ op.deletes}
	},
}

// A nameHistory sends requests about one topic to a cluster and records them.
type nameHistory struct {
	t          *testing.T
	topic      string
	operations []porcupine.Operation
}

// record appends an operation. One that is still running may take effect at any later time.
func (h *nameHistory) record(op nameOperation, running bool) {
	call := int64(2 * len(h.operations))
	end := call + 1
	if running {
		end = math.MaxInt64
	}
	h.operations = append(h.operations, porcupine.Operation{Input: op, Call: call, Return: end})
}

// register reports whether the connection is still open.
func (h *nameHistory) register(conn *testkit.Conn, channel int) bool {
	command := fmt.Sprintf("REGISTER %s %s\n", h.topic, historyChannels[channel])
	got := conn.Send(command)
	for ; len(got) == 0 && !conn.Closed(); got = conn.Replies() {
		time.Sleep(10 * time.Millisecond)
	}
	h.record(nameOperation{text: fmt.Sprintf("%q: %s", command, got), creates: topicBit | 2<<channel, pending: !slices.Equal(got, []string{"OK"})}, false)
	return !conn.Closed()
}

// post sends a write request with the effect op.
func (h *nameHistory) post(n *simcluster.Member, path, parameters string, op nameOperation) {
	request := "POST " + path + "?topic=" + h.topic + parameters
	code := testkit.Request(n.API, request).Code
	op.text, op.pending = fmt.Sprintf("%s on %s: %d", request, n.ID, code), code == http.StatusGatewayTimeout && op.creates != 0
	if code != http.StatusServiceUnavailable {
		h.record(op, code == http.StatusGatewayTimeout && op.deletes != 0)
	}
}

// read reports whether the consistent lookup succeeded.
func (h *nameHistory) read(n *simcluster.Member) bool {
	w := testkit.Request(n.API, "GET /lookup?consistent=true&topic="+h.topic)
	var lookup cluster.Lookup
	if (w.Code != http.StatusOK && w.Code != http.StatusNotFound) || json.Unmarshal(w.Body.Bytes(), &lookup) != nil {
		return false
	}
	op := nameOperation{text: fmt.Sprintf("lookup on %s: %d %v", n.ID, w.Code, lookup.Channels), reads: true}
	if w.Code == http.StatusOK {
		op.seen = topicBit
	}
	for _, channel := range lookup.Channels {
		op.seen |= 2 << slices.Index(historyChannels, channel)
	}
	h.record(op, false)
	return true
}

func (h *nameHistory) check() {
	h.t.Helper()
	if porcupine.CheckOperations(nameModel, h.operations) {
		return
	}
	var lines []string
	for _, op := range h.operations {
		lines = append(lines, op.Input.(nameOperation).text)
	}
	h.t.Errorf("the history of topic %s is not linearizable:\n%s", h.topic, strings.Join(lines, "\n"))
}

// TestNamesAreLinearizable mixes registrations that receive PENDING, disconnects, create requests and
// deletions while one member is impaired. Each round has its own topic and ends with a healthy cluster.
func TestNamesAreLinearizable(t *testing.T) {
	for seed := range *nameSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				rng := seeded.Rand(t, uint64(seed), 0)
				for round := range 8 {
					h := &nameHistory{t: t, topic: fmt.Sprint("t", round)}
					runNameRound(h, c, rng)
					h.check()
				}
			})
		})
	}
}

func runNameRound(h *nameHistory, c *simcluster.Cluster, rng *rand.Rand) {
	leader, impaired := c.Leader(), c.Members[c.IDs[rng.IntN(len(c.IDs))]]
	healthy := slices.DeleteFunc(slices.Clone(c.IDs), func(id string) bool { return id == impaired.ID })
	conn := impaired.NSQD(h.topic, simcluster.UpstreamNSQD)
	faultAt := rng.IntN(3)
	for i := range 9 {
		if i == faultAt {
			if impaired == leader || rng.IntN(3) == 0 {
				c.Net.Isolate(impaired.ID)
			} else {
				c.Net.DropLarge(leader.ID, impaired.ID, 0) // its proposals commit, and it does not learn that
			}
		}
		n, channel := c.Members[healthy[rng.IntN(len(healthy))]], rng.IntN(len(historyChannels))
		parameters := "&channel=" + historyChannels[channel]
		switch step := rng.IntN(10); {
		case i == faultAt && step == 0:
			h.post(impaired, "/channel/create", parameters, nameOperation{creates: topicBit | 2<<channel})
		case i == faultAt || step < 3:
			if !h.register(conn, channel) {
				conn = impaired.NSQD(h.topic, simcluster.UpstreamNSQD)
			}
		case step < 5:
			conn.Close()
			conn = impaired.NSQD(h.topic, simcluster.UpstreamNSQD)
		case step < 7:
			h.post(n, "/topic/delete", "", nameOperation{deletes: math.MaxUint8})
		case step < 9:
			h.post(n, "/channel/delete", parameters, nameOperation{deletes: 2 << channel})
		default:
			h.post(n, "/channel/create", parameters, nameOperation{creates: topicBit | 2<<channel})
		}
		h.read(n)
	}
	c.Net.Heal()
	c.Eventually(10*time.Second, "the overlay is committed", func() bool { return h.read(impaired) && !impaired.Table.Uncommitted() })
	if !h.read(c.Leader()) {
		h.t.Fatal("the leader of a healthy cluster does not serve a consistent read")
	}
	conn.Close()
}
