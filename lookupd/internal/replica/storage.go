package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// OpenStorage opens or creates the data directory of a cluster member, for Environment.Store. It uses the fields Dial,
// TLS, AllowPlaintext, Fatal and Metrics of env.
//
// It fails if a running member of the cluster is too old for this version. That check precedes the migration to the
// wal store, so that the previous version can still open the directory after a refusal. Call OpenStorage before the
// Raft port is bound, because members that start together would otherwise wait for each other's responses.
func OpenStorage(opts *Options, env Environment, log hclog.Logger) (*storage.Store, error) {
	open := func(logStore storage.LogStore, log hclog.Logger) (*storage.Store, error) {
		return storage.Open(logStore, opts.DataPath, opts.NodeID, env.Fatal, env.Metrics.Fsync, log)
	}
	wanted := storage.LogStore(opts.RaftLogStore)
	first, firstLog := wanted, log
	if wanted != storage.LogStoreBoltDB && storage.UsesBoltDB(opts.DataPath) {
		first, firstLog = storage.LogStoreBoltDB, hclog.NewNullLogger()
	}
	store, err := open(first, firstLog)
	if err != nil {
		return nil, err
	}
	if err := checkPeerVersions(opts, env, store); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	if first == wanted {
		return store, nil
	}
	if err := store.Close(); err != nil {
		return nil, err
	}
	return open(wanted, log)
}

// checkPeerVersions returns an error if a running member of the store's cluster is too old. It skips the members that
// do not respond within introTimeout. The port checks those when they return.
func checkPeerVersions(opts *Options, env Environment, store *storage.Store) error {
	id := store.Identity()
	self := serverID(id.Node, id.Instance)
	port := peernet.NewPort(peernet.Config{
		Dial: env.Dial, TLS: env.TLS, AllowPlaintext: env.AllowPlaintext, Log: hclog.NewNullLogger(),
		Self: func() (string, string) { return id.Cluster, string(self) },
	})
	defer port.Close()
	ctx, cancel := context.WithTimeout(context.Background(), introTimeout)
	defer cancel()

	addresses := addressesToCheck(opts, store.Servers(), self, id.CommandSets)
	refusals := make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			st, err := peernet.NewPeers(port).Status(ctx, address)
			if err != nil {
				return
			}
			foreign := id.Cluster != "" && st.Cluster != id.Cluster
			if !foreign && st.Out == "" {
				refusals[i] = peernet.CheckVersion(st)
			}
		})
	}
	wg.Wait()
	return cmp.Or(refusals...)
}

// addressesToCheck returns the sorted Raft addresses of the other members. They come from servers, which is the stored
// configuration, or from the flags if there is none. A member is omitted if sets, the stored command sets, shows that
// it is recent enough. A dead host therefore does not delay an ordinary restart.
func addressesToCheck(opts *Options, servers []raft.Server, self raft.ServerID, sets map[string]uint32) (addresses []string) {
	for _, s := range servers {
		if s.ID != self && sets[string(s.ID)] < oldestCommandSet {
			addresses = append(addresses, string(s.Address))
		}
	}
	if len(servers) == 0 {
		addresses = opts.joinAddresses()
		initial, _ := parseMembers(opts.InitialCluster) // Options.Validate reports the error
		for id, address := range initial {
			if id != opts.NodeID {
				addresses = append(addresses, address)
			}
		}
	}
	slices.Sort(addresses)
	return addresses
}

// MemoryStorage returns a store that keeps all state in memory, for a standalone member or a test.
func MemoryStorage(node string) *storage.Store { return storage.Memory(node) }

// DefaultNodeID returns the ID of a member that was started without --node-id: the ID stored
// in the data directory dir, or else hostname. If initialCluster lists hostname, the host is
// meant to be that member, and it never assumes another member's ID.
func DefaultNodeID(dir, hostname string, initialCluster []string) string {
	members, _ := parseMembers(initialCluster) // Options.Validate reports the error
	if _, listed := members[hostname]; listed || dir == "" {
		return hostname
	}
	id, err := storage.ReadIdentity(dir)
	if err != nil {
		return hostname // OpenStorage creates the identity or reports the error
	}
	return id.Node
}
