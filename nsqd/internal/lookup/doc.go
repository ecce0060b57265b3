// Package lookup connects an nsqd to its nsqlookupds.
//
// A Client registers the nsqd's topics and channels with each nsqlookupd. In the other
// direction, a Subscription applies the registry's durable channels and pauses to a topic.
//
// The Client has one link to each nsqlookupd. A link sends the registrations over the TCP protocol.
// It receives the registry's settings from a stream, or by polling an nsqlookupd that offers none. With
// access control, the nsqd ignores the settings of an nsqlookupd that it does not trust.
//
// While no configured member of a cluster commits the registrations, the fallback adds a link to each other
// member. Such a link confirms the member's identity before IDENTIFY, and otherwise works like any other.
// The hintStore keeps the members in the data directory, so that the fallback also works after a restart.
//
// Each topic has a reconciler, which selects the valid responses and derives the topic's changes from them.
// It performs no I/O and reads no clock. The policyFeed decides which registry's queue policies apply.
//
// To follow another setting, add it to wire.TopicSettings and to Update, and copy it in
// reconciler.apply.
//
// Client.Close and Client.Release wait for the goroutines. The locks are ordered policyFeed.mu, trust.mu, Client.mu,
// then link.mu or topics.mu. fallback.mu precedes Client.mu. None is held while a Topic is called.
package lookup
