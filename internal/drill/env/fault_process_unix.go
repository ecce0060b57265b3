//go:build unix

package env

// pauseMissing is empty because Unix can pause processes.
const pauseMissing = ""
