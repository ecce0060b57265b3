//go:build !unix || solaris || aix

package ca

// Lock does nothing where there is no flock(2).
func (a *Authority) Lock() (unlock func()) { return func() {} }
