//go:build !unix

package env

// pauseMissing is the reason why processes cannot be paused.
const pauseMissing = "this operating system cannot suspend and resume a process"
