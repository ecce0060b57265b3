package fsm

// AllPaused returns the paused topics, as "topic", and the paused channels, as
// "topic/channel", ordered by topic.
func (v *View) AllPaused() (names []string) {
	for _, rec := range pausedRecords(v) {
		name := rec.GetTopic()
		if rec.GetChannel() != "" {
			name += "/" + rec.GetChannel()
		}
		names = append(names, name)
	}
	return names
}
