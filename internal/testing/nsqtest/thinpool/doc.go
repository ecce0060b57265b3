// Package thinpool gives tests a real file system with temporary write errors. It needs Linux and root.
//
// The image of the file system is on a tmpfs of its own, and has holes only at the free blocks. While that tmpfs is
// full, the first write of each new data block fails, as in an exhausted thin pool. The journal keeps working.
package thinpool
