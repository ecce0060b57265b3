// Package lookup connects an nsqd to its nsqlookupds.
//
// A Client registers the nsqd's topics and channels with each nsqlookupd. In the other
// direction, a Subscription applies the registry's durable channels and pauses to a topic.
//
// # Links
//
// The Client has one link to each nsqlookupd. A link sends the registrations over the TCP protocol.
// It receives the registry's settings from a stream, or by polling an nsqlookupd that offers none. With
// access control (Config.Guarded), the nsqd ignores the settings of an nsqlookupd that it does not trust. Trust
// depends on the protection that each nsqlookupd states, which says whether it authenticates changes.
//
// While no configured member of a cluster commits the registrations, the fallback adds a link to each other
// member. Such a link confirms the member's identity before IDENTIFY, and otherwise works like any other.
// The hintStore keeps the members in the data directory, so that the fallback also works after a restart.
//
// # Settings
//
// The nsqd sends a question about a topic to each nsqlookupd, and receives an answer with all of the topic's
// channels and pauses. A stream also pushes a new answer after each change. Each topic has a reconciler, which
// selects the valid answers and derives the topic's changes from them; reconcile.go states its invariants.
// The policyFeed decides which registry's queue policies apply.
//
// The comments use these terms:
//
//   - A polled nsqlookupd offers no stream, for example because it is upstream's. Its answers about topics have
//     no cluster ID and no log index, so they cannot be ordered.
//   - A consistent answer includes everything that the cluster had committed before the question. It needs a quorum.
//   - A current answer is consistent, or comes from a polled nsqlookupd.
//   - A lagging answer has a lower log index than an answer that the topic already has from the same cluster.
//   - A starting member is not ready yet, and answers from its stored state.
//   - A pending name is registered at one member, but is not committed.
//   - An abandoned channel was deleted on the last nsqd that had it, but the registry still lists its name. The
//     abandonment is provisional while the registry may still cancel it.
//   - A declared channel was created in the registry by an operator, with /channel/create.
//   - An ordinary channel is one that upstream nsqd would have too. A copy, which the manual calls a copied
//     channel, exists only because the registry lists it. See reconcile_copies.go.
//   - A listing records that one nsqlookupd has listed a copy.
//   - An adopting topic existed before the nsqd recorded deletions, and has had no current answer since.
//   - A withheld channel is an ordinary channel that the nsqd does not register. See reconcile_withheld.go.
//   - The hold is the time in which a topic keeps its messages from its channels, because it waits for its first
//     answers. See subscription_topics.go.
//   - A forced recovery makes one surviving member a new cluster with a new ID, after a loss of the quorum.
//
// To follow another setting, add it to wire.TopicSettings and to Update, and copy it in
// reconciler.apply.
//
// # Concurrency
//
// Client.Close and Client.Release wait for the goroutines. The locks are ordered policyFeed.mu, trust.mu, Client.mu,
// then link.mu or topics.mu. fallback.mu precedes Client.mu. None is held while a Topic is called, except that
// Topic.StateChanged is called with topics.mu held.
package lookup
