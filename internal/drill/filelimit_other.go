//go:build !unix

package drill

// maxFiles returns 0, because the open file limit is unknown on this platform.
func maxFiles() uint64 { return 0 }
