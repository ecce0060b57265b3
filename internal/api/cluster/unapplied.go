package cluster

// An UnappliedFile is a file whose current content a daemon does not use: its configuration file, its
// --auth-file, or a certificate, key or CA file.
type UnappliedFile struct {
	File   string          `json:"file"`
	Reason UnappliedReason `json:"reason"`
	Cause  string          `json:"cause"`    // for people; it contains no secret from the file
	Since  int64           `json:"since_ts"` // when the first reload failed, in Unix seconds
}

// An UnappliedReason classifies the cause of an UnappliedFile.
type UnappliedReason string

// The values of UnappliedReason.
const (
	FileUnreadable   UnappliedReason = "unreadable" // it is missing, or the daemon may not read it
	FileInvalid      UnappliedReason = "invalid"
	FileUnsafe       UnappliedReason = "unsafe"  // it would weaken the access control, which only a restart may do
	FileNeedsRestart UnappliedReason = "restart" // it changes settings that are read only at startup
)
