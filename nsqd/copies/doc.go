// Package copies implements the KEEP protocol and the replica files of nsqd 0.4.0 and earlier. nsqd
// uses it only to work with those versions, and to convert their files. Its identifiers use these
// terms:
//
// This package is exported for compatibility with earlier releases, and is not meant for new programs.
//
//	owner   the primary: the nsqd that accepted a message from its publisher
//	keeper  the replica: another nsqd, which stores a copy until the message is finished
//	queue   a topic, or a channel written as "topic:channel", as in file names
//
// The primary has a Sender. It selects a replica and sends it all unfinished messages (the
// resend), and then streams new and finished messages as ordered records. A publish is
// acknowledged after the replica has acknowledged the command that carries it: see Sender.Put.
//
// A Keeper has a directory for each primary, with a disk queue for each of that primary's
// queues. It tracks the IDs of the unfinished messages, and reclaims the disk space of the
// others. Take performs a failover: it passes the unfinished messages to the caller, once the
// primary is considered lost.
//
// A Keeper's files are in format 2: format 1 plus the files for Salvage, which earlier versions
// ignore. testdata has both; every later version opens them.
//
// If the connection closes, the primary starts a new resend, to the same replica if possible.
// The replica retains the old copy until the new one is complete and synced. Messages of the old
// copy that the primary neither resent nor finished are then passed to Salvage.
//
// Deprecated: nsqd replicates messages with a newer protocol, which has no exported API. nsqd uses
// Keeper only to upgrade from version 0.4.0 or earlier, and no longer uses Sender.
package copies
