package datadir

// An UnsyncedError is the failed fsync of a write that has succeeded. Readers see the data, but a power failure
// may lose it.
type UnsyncedError struct{ Err error }

func (e UnsyncedError) Error() string { return e.Err.Error() }
func (e UnsyncedError) Unwrap() error { return e.Err }
