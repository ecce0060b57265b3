// Package version holds the release version that all programs share, and orders versions.
package version

// Version is a semantic version that clients and nsqadmin compare. The part before the plus
// sign is the compatible upstream NSQ version. The build metadata after it is the nsqraft
// version.
const Version = "1.3.0+raft.0.13.0"
