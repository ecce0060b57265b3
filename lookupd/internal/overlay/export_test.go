package overlay

const MaxSubmissions = maxSubmissions

// Submissions returns the number of submissions that the Overlay keeps.
func (o *Overlay) Submissions() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.submissions)
}
