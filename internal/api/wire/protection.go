package wire

// A Protection states what clients without credentials can change through one nsqlookupd. It is
// empty for upstream NSQ. Unknown values protect nothing.
type Protection string

// The values of Protection.
const (
	Protected         Protection = "authenticated"      // every change requires credentials
	AnonymousNSQD     Protection = "anonymous-nsqd"     // anyone can register an nsqd and change replication records
	AnonymousOperator Protection = "anonymous-operator" // anonymous clients have the role operator or admin
	OpenRaftPort      Protection = "open-raft-port"     // trusted hosts can bypass --auth-file through the Raft port
	NoAuthFile        Protection = "no-auth-file"
)

// ProtectionHeader carries the Protection in the responses to GET /channels and GET /policies.
const ProtectionHeader = "X-Nsq-Protection"

// CoversSettings reports whether changing a policy or a pause requires credentials.
func (p Protection) CoversSettings() bool { return p == Protected || p == AnonymousNSQD }

// CoversReplication reports whether registering an nsqd or changing a replication record requires
// credentials.
func (p Protection) CoversReplication() bool { return p == Protected }
