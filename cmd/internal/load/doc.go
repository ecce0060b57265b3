// Package load reads records from a stream and divides them into batches, for to_nsq and
// nsqctl pub.
//
// An nsqd that syncs each publish needs one fsync per batch, so a file loads much faster in
// batches than line by line. An [Input] returns the records that have already arrived, and never
// waits for more. A [Batcher] decides how many of them go into one publish. A [Progress] states
// which records were acknowledged, and a [Pace] limits their rate.
//
// Each batch is one MPUB, and only one is outstanding. nsqd accepts or refuses an MPUB as a whole,
// so a refused batch can be sent again in smaller parts without changing the order, and the
// acknowledged records are always a prefix of the input. Pipelined PUB commands have neither
// property: after a full queue has refused one of them, it may accept the next.
package load
