// Package iolock has the locks that nsqd holds during I/O or while it waits.
//
// They are the types of package sync, except with the build tag "invariants". The clock of a
// testing/synctest bubble does not advance while a goroutine waits for a sync.Mutex, so a simulated
// slow disk would stop it forever. With the tag, the locks wait on channels instead.
// A test that sleeps in a bubble while such a lock is contended therefore needs that tag.
package iolock
