// Package legacy lets an nsqd work with the replication of version 0.4.0 and earlier, during a
// rolling upgrade and with nsqlookupds that have no replication records. In that protocol, a
// primary sends KEEP commands (see package copies), and the registry assigns it one replica by
// address, through the /copies routes. The comment of package replication defines the general terms.
//
// Format 1 is the copy of that protocol, and format 2 is the current one. In format 1, the registry's assignment
// names the replica that has a complete copy, and records its failover. The registry has a replication record only
// of an upgraded primary. Each connection begins with the resend, in which the primary sends all its unfinished
// messages. The replica keeps its older copy from the previous connection meanwhile. To deliver a copy is to move
// its messages into this nsqd's queues. Their IDs remain in a list of taken messages, from which a returning
// primary learns which messages to drop.
//
// A Replica serves such primaries. It applies the first of these rules to the copy of a
// disconnected one:
//
//  1. The copy is deleted if the primary is running and the registry names another complete
//     replica, or if the primary has disabled replication.
//  2. It is converted to format 2 if the primary has been upgraded.
//  3. It is delivered if a failover is due and the primary is not running. That includes a copy
//     that may be outdated.
//
// A Primary finds out whether a failover took place in format 1, and relays this nsqd's stream to
// an nsqd without an ID while no upgraded nsqd is eligible.
//
// # Files
//
//	copies/         the replica store of package copies
//	copies.taken    this nsqd's messages that a replica took over; converted to finishes
//	copies.boot     exists while a copy of this nsqd's messages in format 1 may be current. It holds
//	                the boot ID while the nsqd is running, and is empty after a graceful exit.
package legacy
