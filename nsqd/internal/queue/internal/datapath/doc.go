// Package datapath manages the data directory of an nsqd: the files that belong to no single queue, and the order
// of the steps at a start and a stop. It knows topics and channels only by name.
//
// A Directory opens the disk queues with the durability that the options require, and provides:
//
//	Metadata    nsqd.dat, which lists the topics and channels
//	PolicyFile  the queue policies
//	Commit      the wait until writes are durable, through the message log if there is one
package datapath
