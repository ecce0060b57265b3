// Package copies keeps what one nsqd has to deliver on a second one.
//
//	owner   the nsqd that took a message from its publisher
//	keeper  another nsqd, which has a copy of it until it is finished
//	queue   a topic, or a channel as "topic:channel", as in the names of files
//
// The owner has a Sender. It looks for a keeper, sends it all that is unfinished, and then
// what comes and what is finished, as records in the order in which that happens. A publisher
// is answered when the keeper has answered the command with its messages, see Sender.Put.
//
// A Keeper has a folder for each owner, and in it a queue on disk for each of the owner's. It
// knows by their ids which messages are unfinished, and makes room of the others. Take gives
// what is unfinished away, once somebody has decided that the owner will not come back.
//
//	record.go  what an owner tells its keeper, as bytes
//	sender.go  the owner's side; dial.go the connection
//	keeper.go  the keeper's side; shelf.go one owner's copies, queue.go one of its queues, and
//	           unfinished.go what a closed one leaves beside its messages; ids.go a set of ids
//	replace.go the end of a resend; salvage.go delivery of the messages that a primary has lost
//
// What a Keeper has on disk is format 2: format 1 with the files named in replace.go and
// salvage.go, which earlier versions ignore. testdata has both; every later version opens them.
//
// If a connection ends, the owner begins anew with all that is unfinished, at the same keeper
// if it can. The keeper has the old copies until the new ones are complete and synced.
// Package lineage decides whether the old copies can then be deleted unread.
package copies
