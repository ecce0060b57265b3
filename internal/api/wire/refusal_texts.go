package wire

// The reasons in an E_PUB_FAILED or E_MPUB_FAILED frame that publishers act on. The TCP protocol has no codes
// for them, so these texts must not change.
const (
	QueueFullText    = "queue is full"                   // a retry can succeed
	ExceedsLimitText = "publish exceeds the queue limit" // no retry can succeed
)
