package queue

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// prefault makes the whole pages of b resident. For memory that the heap has just obtained from the
// system, one call is cheaper than a page fault for each page. It does not change the contents.
func prefault(b []byte) {
	page := os.Getpagesize()
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) & uintptr(page-1))
	if size := (len(b) - skip) &^ (page - 1); size > 0 {
		unix.Madvise(b[skip:skip+size], unix.MADV_POPULATE_WRITE) // only a hint; Linux before 5.14 rejects it
	}
}
