package config

// A defaultObserver is an options struct that must distinguish a default from the same
// value given explicitly.
type defaultObserver interface {
	// NoteDefault is called for each option that no flag, variable or key has set.
	NoteDefault(flag string)
}

func noteDefaults(observer defaultObserver, options []*option) {
	for _, o := range options {
		if !o.flagged.IsValid() && o.source == FromDefault {
			observer.NoteDefault(o.flag)
		}
	}
}
