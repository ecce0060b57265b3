// Package lookup connects an nsqd to its nsqlookupds.
//
// A Client registers the nsqd's topics and channels with each nsqlookupd. In the other
// direction, a Subscription applies the registry's durable channels and pauses to a topic.
//
//	client.go        Client: the set of links
//	link.go          registration with one nsqlookupd; bye.go: BYE
//	members.go       --lookupd-follow
//	http.go          HTTP requests to one nsqlookupd
//	secure.go        TLS connections, and closing those of revoked nsqlookupds
//	renew.go         replaces the connections that use previous certificates
//	feed.go          receives settings: by stream, or by polling older nsqlookupds
//	policies.go      decides which registry's queue policies apply
//	trust.go         decides which nsqlookupds an nsqd with access control obeys
//	topics.go        routes questions and answers, and decides when a hold ends
//	subscription.go  Subscription: the interface to one topic
//	reconcile.go     which answers count and what they change; no I/O and no clock
//	pauses.go        its rules for pauses
//	copies.go        its rules for removing copied channels
//
// To follow another setting, add it to wire.TopicSettings and to Update, and copy it in
// reconciler.apply.
//
// Client.Close waits for all goroutines. The locks are ordered policyFeed.mu, trust.mu, Client.mu,
// then link.mu or topics.mu. None is held while a Topic is called.
package lookup
