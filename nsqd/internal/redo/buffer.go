package redo

import "path/filepath"

// A tiny append costs nearly as much as a large one. The log has its bytes, so the append can stay in memory until
// the file is next used in any other way.

// bufferSize is the size in bytes of the smallest block of a file system. Only appends within the file's last
// block are buffered, so that a full disk fails a write, rather than its later flush.
const bufferSize = 512

// buffers reports whether an append of n bytes at the offset may stay in memory. e.writing is held.
func (e *entry) buffers(offset int64, n int) bool {
	return offset == e.bufferAt+int64(len(e.buffer)) && offset%bufferSize != 0 && offset%bufferSize+int64(n) <= bufferSize
}

// flush writes the buffered appends of a file. A failure is repaired like that of an fsync. e.writing is held.
func (l *Log) flush(e *entry) {
	if len(e.buffer) == 0 {
		return
	}
	_, err := e.bufferTo.WriteAt(e.buffer, e.bufferAt)
	if err != nil {
		l.mu.Lock()
		l.failLocked(e, err)
		l.mu.Unlock()
	} else {
		e.sums.add(e.bufferTo, e.buffer, e.bufferAt)
	}
	e.bufferAt += int64(len(e.buffer))
	e.buffer = e.buffer[:0]
}

// flushNamed is flush for a reader.
func (l *Log) flushNamed(name string) {
	if !l.isBuffered(name) {
		return
	}
	l.mu.Lock()
	e := l.entries[name]
	l.mu.Unlock()
	if e != nil {
		e.writing.Lock()
		defer e.writing.Unlock()
		l.flush(e)
	}
}

func (l *Log) isBuffered(name string) bool {
	return l.config.Buffered != "" && filepath.Ext(name) == l.config.Buffered
}
