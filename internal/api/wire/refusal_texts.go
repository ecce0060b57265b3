package wire

// The reasons in an E_PUB_FAILED or E_MPUB_FAILED frame that publishers act on. The TCP protocol has no codes
// for them, so these texts must not change.
const (
	QueueFullText    = "queue is full"                   // a retry can succeed
	ExceedsLimitText = "publish exceeds the queue limit" // no retry can succeed
)

// A replica's refusal of a copy for lack of space contains one of these texts. Released primaries report only the
// text of a refusal to the health checks, so these texts must not change.
const (
	CopiesQuotaText = "--copies-disk-percent"
	DiskSpaceText   = "disk space"
)
