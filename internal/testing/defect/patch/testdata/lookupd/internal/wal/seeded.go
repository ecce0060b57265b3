package wal

import "nsqraft/internal/testing/defect"

// seededSkipsSync reports whether no-sync skips the sync of s. The start of the log is always
// synced, because it holds the configuration, without which no other loss could be observed.
func seededSkipsSync(s *segment) bool {
	const members = 32 * sector
	return defect.On(defect.NoSync) && (s.first > 1 || s.end > members)
}
