package storage

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"

	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
)

// Identity is the permanent identity of a member. It is stored with the log, so a member that
// loses its log also loses its identity. It then rejoins as a new instance, and cannot vote twice
// in a term that it has forgotten.
type Identity struct {
	// Format is the version of the whole data directory. Format 1 is stored as 0.
	Format   int    `json:"format,omitempty"`
	Node     string `json:"node_id"`
	Instance string `json:"instance"`
	Cluster  string `json:"cluster_id"` // empty until the member belongs to one
	// WasReady records that the member has caught up at least once. Until then it has served no
	// lookups, and its stored registry may be incomplete.
	WasReady bool `json:"was_ready,omitempty"`
	// Recovering is the ID of the single-member cluster to force at the next start. Former is the
	// ID of the cluster before the last recovery. See replica.Member.Recover.
	Recovering string `json:"recovering,omitempty"`
	Former     string `json:"former_cluster_id,omitempty"`
	// CommandSets holds the last known command set of each member, by Raft server ID. The map is
	// replaced, never modified.
	CommandSets map[string]uint32 `json:"command_sets,omitempty"`
}

func newIdentity(node string) Identity {
	return Identity{Format: dataFormat, Node: node, Instance: RandomID(8)}
}

// RandomID returns n random bytes in hexadecimal.
func RandomID(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails, says crypto/rand
	return hex.EncodeToString(b)
}

// Identity returns the current identity. It blocks while ChangeIdentity writes.
func (s *Store) Identity() Identity {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	return s.identity
}

// ClusterID returns the ID of this member's cluster, or "" if it has not joined one.
func (s *Store) ClusterID() string { return s.Identity().Cluster }

// ClusterIDOrNew returns the stored cluster ID, or a new random ID if there is none.
func (s *Store) ClusterIDOrNew() string {
	if id := s.ClusterID(); id != "" {
		return id
	}
	return RandomID(16)
}

// SetClusterID durably sets the cluster ID.
func (s *Store) SetClusterID(cluster string) error {
	return s.ChangeIdentity(func(id *Identity) { id.Cluster = cluster })
}

// ChangeIdentity applies change to the identity and saves it. It holds the lock during the disk
// write, because blocking readers is better than reporting two different cluster IDs.
func (s *Store) ChangeIdentity(change func(*Identity)) error {
	s.identitySave.Lock()
	defer s.identitySave.Unlock()
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	id := s.identity
	change(&id)
	if reflect.DeepEqual(id, s.identity) {
		return nil
	}
	if err := s.Dir.SaveIdentity(id); err != nil {
		return err
	}
	s.identity = id
	return nil
}

// SaveCommandSets saves Identity.CommandSets. Unlike ChangeIdentity, it does not block readers, because
// it runs on a member that must keep responding if its disk hangs.
func (s *Store) SaveCommandSets(sets map[string]uint32) error {
	s.identitySave.Lock()
	defer s.identitySave.Unlock()
	id := s.Identity()
	if maps.Equal(id.CommandSets, sets) {
		return nil
	}
	id.CommandSets = sets
	if err := s.Dir.SaveIdentity(id); err != nil {
		return err
	}
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	s.identity.CommandSets = sets
	return nil
}

// loadIdentity reads the identity in dir and checks that it belongs to node, unless it has no cluster
// yet; see Store.rename. If dir has no member data, it creates an identity and sets fresh.
func loadIdentity(dir, node string) (id Identity, fresh bool, err error) {
	id, err = ReadIdentity(dir)
	if errors.Is(err, os.ErrNotExist) {
		for _, name := range []string{logFile, logDir} {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				return id, false, fmt.Errorf("%s contains a raft log but no %s, so the log's member is unknown; "+
					"move the data directory away and start this member with an empty one", dir, identityFile)
			}
		}
		id = newIdentity(node)
		return id, true, writeIdentity(dir, id)
	}
	if err == nil && id.Node != node && id.Cluster != "" {
		err = otherMemberError(dir, id, node)
	}
	return id, false, err
}

func otherMemberError(dir string, id Identity, node string) error {
	return fmt.Errorf("data directory %s belongs to member %s, but --node-id is %s; "+
		"start with --node-id=%[2]s, or with an empty --data-path", dir, id.Node, node)
}

// rename gives the identity another member ID, so that a first start with a wrong one leaves nothing
// permanent. It fails if the member has any Raft state, because a cluster then knows its ID.
func (s *Store) rename(dir, node string) error {
	id := s.Identity()
	if id.Node == node {
		return nil
	}
	started, err := raft.HasExistingState(s.Log, s.Log, s.Snapshots)
	if err != nil {
		return fmt.Errorf("read the Raft state in %s: %w", dir, err)
	}
	if started {
		return otherMemberError(dir, id, node)
	}
	return s.ChangeIdentity(func(id *Identity) { id.Node = node })
}

// ReadIdentity reads the identity in dir. It fails if this version does not support the
// directory's format.
func ReadIdentity(dir string) (id Identity, err error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if err != nil {
		return id, fmt.Errorf("read identity: %w", err)
	}
	var later struct{ Format int } // a later format may have changed the other fields
	if json.Unmarshal(data, &later) == nil && later.Format > dataFormat {
		return id, Unusable("data directory "+dir,
			fmt.Errorf("%w: it has format %d; this version supports up to %d", raftguard.ErrLaterVersion, later.Format, dataFormat))
	}
	if err := json.Unmarshal(data, &id); err != nil || id.Node == "" || id.Instance == "" {
		return id, fmt.Errorf("%s is damaged; move the data directory away and start this member with an empty one", path)
	}
	return id, nil
}

// writeIdentity replaces the identity file atomically.
func writeIdentity(dir string, id Identity) error {
	data, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	if err := fsutil.WriteFile(filepath.Join(dir, identityFile), append(data, '\n')); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

// bindIdentity checks that the stable store belongs to id. In a new, empty store it records the
// instance ID. fresh means that loadIdentity has just created id.
func bindIdentity(values raftguard.Backend, id Identity, dir string, fresh bool) error {
	bound, err := values.Get(instanceKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the instance ID of the log: %w", err)
	}
	last, err := values.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last log index: %w", err)
	}
	storeIsNew := len(bound) == 0 && last == 0
	// A first start may have been killed after it wrote the identity. A member of a cluster, however, has had a
	// store before, and has lost it.
	neverJoined := fresh || id.Cluster == ""
	switch {
	case string(bound) == id.Instance:
		return nil
	case storeIsNew && neverJoined:
		return values.Set(instanceKey, []byte(id.Instance))
	default:
		return mismatchError(dir, logFile)
	}
}

// mismatchError returns the error for an identity file in dir that does not match the log called
// name.
func mismatchError(dir, name string) error {
	return fmt.Errorf("%s and %s in %s do not belong together (the log was deleted or copied from elsewhere); "+
		"move the data directory away and start this member with an empty one: it will catch up from the other members",
		identityFile, name, dir)
}
