package fsm

// JournalCapacity returns how many more entries the journal accepts before it evicts one,
// and how many more bytes of IDs and texts.
func (v *View) JournalCapacity() (entries, bytes int) {
	bytes = maxJournalBytes
	for _, n := range v.journal {
		bytes -= n.size()
	}
	return maxJournalEntries - len(v.journal), bytes
}

// NoticeCapacity returns how many more notices the registry accepts before it evicts one.
func (v *View) NoticeCapacity() int { return maxNotices - len(v.notices) }
