package nsqd

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/lookup"
)

var errNoCopies = httpapi.NewError(http.StatusBadRequest, "NO_COPIES: this nsqd was started without --copies=2")

// maxRecords bounds the size of a KEEP body in bytes, excluding its largest message.
const maxRecords = 16 << 20

// maxRecordsHeld is the size in bytes of the largest record buffer that a connection retains.
const maxRecordsHeld = 1 << 20

// openKeeper opens the replica store, which holds the copies of other nsqds' messages.
func (s *Server) openKeeper() (*copies.Keeper, error) {
	k, err := copies.OpenKeeper(filepath.Join(s.opts.DataPath, "copies"), s.diskOptions())
	if err == nil {
		k.Begin = s.beginFor
	}
	return k, err
}

func (s *Server) diskOptions() diskqueue.Options {
	return diskqueue.Options{
		MaxBytesPerFile: s.opts.MaxBytesPerFile,
		MaxMessage:      headerSize + int(max(s.opts.MaxMsgSize, maxStoredBody)),
		SyncEvery:       s.opts.SyncEvery,
		SyncTimeout:     s.opts.SyncTimeout,
		Admit:           s.reserve.admitWrite,
		Plausible:       plausible,
		Log:             s.log,
		Failed: func(err error) {
			if _, damage := errors.AsType[*diskqueue.Damage](err); !damage {
				s.health.failed(replicaStoreName, err)
			}
		},
	}
}

// replicaStoreName identifies the replica store in the server's health. No queue has this name.
const replicaStoreName = "copies/"

// probeRounds is the number of rounds of mindCopies between two calls of probeReplicaStore.
const probeRounds = 10

// probeReplicaStore clears a failure of the replica store once a file can be synced again. No
// write would clear it, because an unhealthy replica accepts none.
func (s *Server) probeReplicaStore() {
	s.health.mu.Lock()
	_, failed := s.health.failures[replicaStoreName]
	s.health.mu.Unlock()
	if failed && s.disk.writable() {
		s.health.succeeded(replicaStoreName)
	}
}

// keep handles KEEP ID, with which a primary sends replication records.
func (a replicationAPI) keep(c *client, params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("KEEP insufficient number of parameters")
	}
	id := string(params[1]) // copied before the next read overwrites params
	size, err := readSize(c.in)
	if err != nil || size < 0 || int64(size) > maxRecords+maxStoredBody {
		return nil, protocolError("E_BAD_BODY", "KEEP invalid body size %d", size)
	}
	records, err := c.readRecords(int(size))
	if err != nil {
		return nil, err
	}
	if err := c.authorizeCopies("KEEP"); err != nil {
		return nil, err
	}
	if a.srv.Draining() {
		return nil, protocolError("E_KEEP_FAILED", "KEEP failed %v", ErrClosing)
	}
	if err := a.srv.Health(); err != nil {
		return nil, protocolError("E_KEEP_FAILED", "KEEP failed: this nsqd is unhealthy: %v", err)
	}
	if c.keeping == nil {
		select { // this nsqd's address is known only once its listeners are open
		case <-a.srv.opened:
		case <-a.srv.stopping.Done():
			return nil, protocolError("E_KEEP_FAILED", "KEEP failed %v", ErrClosing)
		}
		allowed := func(topic string) error { return c.authorize("KEEP", topic, "") }
		if c.keeping, c.kept, err = a.srv.keeper.Connect(id, allowed); err != nil {
			return nil, protocolError("E_KEEP_FAILED", "KEEP failed %v", err)
		}
		a.srv.keeper.Named(id, a.srv.httpAddress())
	}
	if err := c.keeping(records); err != nil {
		a.srv.log.Error("failed to store messages replicated from another nsqd", "err", err)
		if _, ok := errors.AsType[*wire.Error](err); !ok {
			err = protocolError("E_KEEP_FAILED", "KEEP failed %v", err)
		}
		return nil, err
	}
	return okText, nil
}

// readRecords reads n bytes into a reused buffer. The result is valid until the next call.
func (c *client) readRecords(n int) (records []byte, err error) {
	if n <= cap(c.records) {
		_, err = io.ReadFull(c.in, c.records[:n])
		return c.records[:n], err
	}
	records, err = readBytes(c.in, n)
	if n <= maxRecordsHeld {
		c.records = records
	}
	return records, err
}

// taken handles TAKEN ID, with which a returning primary asks which of its messages this nsqd took
// over.
func (a replicationAPI) taken(c *client, params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("TAKEN insufficient number of parameters")
	}
	if err := c.authorizeCopies("TAKEN"); err != nil {
		return nil, err
	}
	taken, err := a.srv.keeper.Taken(string(params[1]))
	if own := a.srv.ownCopies(); err == nil && len(taken) > 0 && own != nil && !own.Complete {
		err = errors.New("the messages taken over in the failover are not replicated yet") // the only other copy is the one that the primary would discard
	}
	if err != nil {
		return nil, protocolError("E_KEEP_FAILED", "TAKEN failed %v", err)
	}
	return append([]byte{}, taken...), nil // nil would send no response
}

// beginFor creates the channels among another nsqd's queues before a failover. The channels of a
// topic are created together, so that each of them receives the messages queued in that topic.
func (s *Server) beginFor(queues []string) error {
	channels := make(map[string][]string)
	for _, queue := range queues {
		if topic, channel, inChannel := strings.Cut(queue, ":"); inChannel {
			channels[topic] = append(channels[topic], channel)
		}
	}
	for topic, names := range channels {
		t, err := s.Topic(topic)
		if err == nil {
			err = t.addChannels(names)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deliverFor queues another nsqd's messages in the local topic or channel called queue. If this
// nsqd is a primary itself, they are replicated in turn. They are synced when it returns, because
// the caller deletes its own copy next.
func (s *Server) deliverFor(queue string, messages []copies.Message) error {
	if err := s.health.dataPathError(); err != nil {
		return err
	}
	kept, err := s.storeFor(queue, messages)
	if err == nil {
		err = s.syncQueue(queue)
	}
	if err == nil {
		err = s.metadata.persist()
	}
	kept.Wait()
	return err
}

// syncQueue syncs the disk queue of a topic or channel, unless it was deleted or is ephemeral.
func (s *Server) syncQueue(queue string) error {
	name, channel, _ := strings.Cut(queue, ":")
	t := s.FindTopic(name)
	if t == nil {
		return nil
	}
	store := t.backlog.store
	if c := t.FindChannel(channel); c != nil {
		store = c.backlog.store
	}
	if store == nil {
		return nil
	}
	return store.queue.Sync()
}

func (s *Server) storeFor(queue string, messages []copies.Message) (*copies.Receipt, error) {
	name, channelName, inChannel := strings.Cut(queue, ":")
	t, err := s.Topic(name)
	if err != nil {
		return nil, err
	}
	number := s.queues.ids.take(time.Now(), len(messages))
	own := make([]*Message, len(messages))
	for i, m := range messages {
		own[i] = &Message{ID: s.queues.ids.id(number + uint64(i)), Timestamp: m.Timestamp, Attempts: m.Attempts, Body: m.Body, notBefore: m.Until}
	}
	size := diskSize(singles(own))
	if !s.reserve.claim(size, rewriteMargin) {
		return nil, errReserved
	}
	defer s.reserve.release(size)
	t.copying.RLock()
	defer t.copying.RUnlock()
	if !inChannel {
		return t.copyOut(nil, singles(own)), t.enqueue(singles(own), true)
	}
	c, err := t.Channel(channelName)
	if err != nil {
		return nil, err
	}
	return t.copyOut([]*Channel{c}, singles(own)), c.put(singles(own), true)
}

// openCopies starts replicating this nsqd's messages if --copies=2 is set, and starts supervising
// the copies that it stores for other nsqds.
func (s *Server) openCopies() {
	close(s.opened)
	if s.sender != nil {
		s.background.Go(func() {
			s.learn()
			s.sender.Run(s.stopping, s.keptBy)
		})
	} else if id, err := os.ReadFile(s.ownerIDPath()); err == nil {
		s.background.Go(func() { s.withdraw(strings.TrimSpace(string(id))) })
	}
	s.background.Go(s.mindCopies)
}

// mindInterval is the interval between checks for lost primaries.
const mindInterval = time.Second

// outdatedRounds is the number of these checks between two checks of the primaries that are
// expected to return.
const outdatedRounds = 60

// mindCopies supervises the copies stored on this nsqd. It takes over a primary's messages once the
// failover delay has expired and the registry authorizes it. It deletes the copies of primaries
// that have chosen another replica.
func (s *Server) mindCopies() {
	for _, id := range s.keeper.Given() {
		s.untold.Store(id, []string(nil))
	}
	wasLost := false
	for round := 1; ; round++ {
		select {
		case <-time.After(mindInterval):
		case <-s.stopping.Done():
			return
		}
		lost := s.health.dataPathError() != nil
		if lost && !wasLost && s.sender != nil {
			s.sender.Damaged()
		}
		wasLost = lost
		if round%probeRounds == 0 {
			s.probeReplicaStore()
		}
		s.salvage()
		s.tellTaken()
		for _, k := range s.keeper.List() {
			switch {
			case s.Draining():
			case copies.Due(k, time.Now()) || s.handOver.Load() && !k.Connected:
				s.explain(k, s.takeOverFrom(k))
			case round%outdatedRounds == 0 && (k.Complete || !k.Connected):
				s.explain(k, s.dropOutdated(k))
			}
		}
	}
}

// dropOutdated handles a copy for which no failover is due. It deletes the copy if its primary has
// chosen another replica. It takes over the copy if the primary stopped gracefully but will not
// return, because another data directory now has its address. It also queries the registry about
// connected primaries, so that a problem is reported before they are lost.
func (s *Server) dropOutdated(k cluster.Kept) error {
	last, err := s.saidOf(k)
	if err != nil || k.Connected {
		return err
	}
	standing, err := s.standingOf(k, last)
	switch {
	case err != nil:
		return err
	case standing == copyReplaced:
		return s.forget(k)
	case standing == copyDisowned, last.Owner == cluster.OwnerReplaced:
		return s.takeOverFrom(k)
	}
	return nil
}

// saidOf returns the registry's record of a copy that is stored on this nsqd.
func (s *Server) saidOf(k cluster.Kept) (last cluster.Copy, err error) {
	err = s.registry(http.MethodGet, "/copies", url.Values{"id": {k.ID}, "consistent": {"true"}}, &last)
	if err == nil && last.Keeper == s.httpAddress() {
		s.keeper.Known(k.ID, last.Keeper)
	}
	return last, err
}

// keptAt returns the status of the copy of primary id on the nsqd with the given HTTP address. It
// returns a zero Kept if that nsqd is not registered or has no such copy.
func (s *Server) keptAt(address, id string) (kept cluster.Kept, err error) {
	var nodes cluster.Nodes
	if err := s.registry(http.MethodGet, "/nodes", nil, &nodes); err != nil {
		return kept, err
	}
	if !slices.ContainsFunc(nodes.Producers, func(p cluster.ListedNSQD) bool { return addressOf(p).HTTP == address }) {
		return kept, nil
	}
	resp, err := s.lookupd.HTTP.Get("http://" + address + "/copies")
	if err != nil {
		return kept, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return kept, errors.New(resp.Status)
	}
	var all cluster.Copies
	err = json.NewDecoder(io.LimitReader(resp.Body, lookup.MaxAnswerBody)).Decode(&all)
	for _, k := range all.Kept {
		if k.ID == id {
			kept = k
		}
	}
	return kept, err
}

func (s *Server) forget(k cluster.Kept) error {
	err := s.keeper.ForgetListed(k)
	switch {
	case errors.Is(err, copies.ErrConnected): // the next round asks again
		return nil
	case err == nil:
		s.log.Info("deleting an obsolete copy of another nsqd's messages", "owner", k.Owner)
	}
	return err
}

// decide asks the registry to authorize this nsqd to take over the messages of primary id. before
// lists earlier addresses under which the registry may still know this nsqd. asked means that the
// primary is running and has requested the failover.
func (s *Server) decide(id string, before []string, asked bool) (err error) {
	for _, name := range slices.Concat([]string{s.httpAddress()}, before) {
		err = s.registry(http.MethodPost, "/copies/take", url.Values{"id": {id}, "keeper": {name}, "asked": {strconv.FormatBool(asked)}}, new(cluster.Copy))
		if !refusedWith(err, "NOT_ITS_KEEPER") {
			break
		}
	}
	return err
}

// tellTaken retries recording manual failovers that could not be recorded in the registry at the
// time. A returning primary relies on that record.
func (s *Server) tellTaken() {
	s.untold.Range(func(id, before any) bool {
		err := s.decide(id.(string), before.([]string), false)
		if refused, ok := errors.AsType[*lookup.StatusError](err); err == nil || ok && refused.Status < http.StatusInternalServerError {
			s.untold.Delete(id)
		}
		return true
	})
}

func (s *Server) takeOverFrom(k cluster.Kept) error {
	last, err := s.saidOf(k)
	if err != nil {
		return err
	}
	standing, err := s.standingOf(k, last)
	if err != nil {
		return err
	}
	if standing == copyReplaced {
		return s.forget(k)
	}
	if standing != copyDisowned {
		err := s.decide(k.ID, s.keeper.Names(k.ID), false)
		if err != nil && !(refusedWith(err, "NOT_ITS_KEEPER") && standing == copyUnreplaced) {
			return err
		}
	}
	_, err = s.deliverAll(k.ID)
	return err
}

// refusedWith reports whether err is an nsqlookupd's rejection with the given error code.
func refusedWith(err error, word string) bool {
	refused, ok := errors.AsType[*lookup.StatusError](err)
	return ok && strings.Contains(refused.Text, word)
}

// explain records err as the reason why a failover of the copy is or would be blocked, and logs it
// if it has changed. A nil err clears the reason.
func (s *Server) explain(k cluster.Kept, err error) {
	problem := ""
	switch {
	case refusedWith(err, "NO_COPIES"):
		problem = "this replica's nsqlookupds have no record of the copy: its primary may belong to another cluster, or may have only just sent it. If the primary is permanently lost, run nsqctl nsqd takeover with its address"
	case refusedWith(err, "OWNER_REGISTERED"):
		problem = "an nsqd is still registered at the primary's address. If the primary is down, the registration expires within a minute; if a different nsqd uses that address, run nsqctl nsqd takeover with it"
	case err != nil:
		problem = err.Error()
	}
	if s.keeper.Explain(k.ID, problem) && problem != "" {
		s.log.Warn("automatic failover of another nsqd's messages is blocked", "owner", k.Owner, "why", problem)
	}
}

// deliverAll takes over all stored messages of primary id, and returns their number.
func (s *Server) deliverAll(id string) (messages int, err error) {
	var owner string
	for _, k := range s.keeper.List() {
		if k.ID == id {
			owner = k.Owner
		}
	}
	messages, err = s.keeper.Take(id, s.deliverFor)
	if err == nil {
		s.log.Warn("failover complete: this nsqd now delivers the messages of another nsqd", "owner", owner, "id", id, "messages", messages)
	}
	return messages, err
}

func (a replicationAPI) copies(*http.Request) (any, error) {
	return cluster.Copies{Own: a.srv.ownCopies(), Kept: a.srv.keeper.List()}, nil
}

// ownCopies returns the replication status of this nsqd's messages, or nil with --copies=1.
func (s *Server) ownCopies() *cluster.OwnCopies {
	if s.sender == nil {
		return nil
	}
	keeper, complete := s.sender.Keeper()
	return &cluster.OwnCopies{Keeper: keeper.HTTP, Complete: complete, Problem: s.sender.Problem()}
}

// takenCopies handles GET /copies/taken, which returns the IDs of a primary's messages that this
// nsqd took over.
func (a replicationAPI) takenCopies(w http.ResponseWriter, r *http.Request) {
	taken, err := a.srv.keeper.Taken(r.URL.Query().Get("id"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	w.Write(taken)
}

// takeUnasked takes over the messages of primary id, even if the registry does not authorize it.
func (s *Server) takeUnasked(id string) (messages int, err error) {
	// Still try to record the failover, because a returning primary asks the registry.
	names := s.keeper.Names(id)
	untold := s.decide(id, names, false)
	if untold != nil {
		s.log.Warn("failed to record the failover in the registry; continuing, and retrying later", "id", id, "err", untold)
	}
	messages, err = s.deliverAll(id)
	if err == nil && untold != nil {
		s.untold.Store(id, names)
	}
	return messages, err
}

// takeCopies handles POST /copies/take, the manual failover of a permanently lost primary.
func (a replicationAPI) takeCopies(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	id := params.Get("id")
	taken, err := a.srv.takeUnasked(id)
	switch {
	case errors.Is(err, copies.ErrNotKept):
		return nil, httpapi.NewError(http.StatusNotFound, "NOT_KEPT")
	case errors.Is(err, copies.ErrConnected):
		return nil, httpapi.NewError(http.StatusConflict, "OWNER_CONNECTED")
	case err != nil:
		a.srv.log.Error("failover failed", "id", id, "taken", taken, "err", err)
		return nil, httpapi.NewError(http.StatusInternalServerError, "TAKE_FAILED")
	}
	return struct {
		Messages int `json:"messages"`
	}{taken}, nil
}
