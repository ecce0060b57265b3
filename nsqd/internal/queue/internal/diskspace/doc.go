// Package diskspace keeps an nsqd working on a full or failing disk. It knows queues only by their sizes.
//
// A Monitor watches the data directory, and owns the other parts:
//
//	Health       the current failures
//	Reserve      space for writing the in-memory messages at shutdown; each queue has a Share, and Admit
//	             decides whether new messages fit
//	MoveReserve  space for moving dead letters
//
// A Trend measures the growth of the backlog.
package diskspace
