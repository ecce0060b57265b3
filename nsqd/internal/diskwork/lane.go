package diskwork

import (
	"context"
	"sync"
	"sync/atomic"
)

// A Lane starts tasks in their order of arrival, and runs a limited number at a time. A queue or file has at most
// one waiting task in a lane, which bounds its length and gives each of them its turn.
type Lane struct {
	limit int

	mu      sync.Mutex
	waiting []func()
	workers int
	idle    chan struct{} // closed when the last worker ends; nil before the first task
}

// Go runs the task in its turn. It does not block, so the caller may hold a mutex. The task must check whether it is
// still needed, so that its owner can close without waiting for the turn.
func (l *Lane) Go(task func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.workers == l.limit {
		l.waiting = append(l.waiting, task)
		return
	}

	if l.workers == 0 {
		l.idle = make(chan struct{})
	}
	l.workers++
	go func() {
		for ; task != nil; task = l.next() {
			task()
		}
	}()
}

// GoOnce is Go, unless an earlier task with the same flag still waits for its turn. The lane owns the flag.
func (l *Lane) GoOnce(waiting *atomic.Bool, task func()) {
	if waiting.CompareAndSwap(false, true) {
		l.Go(func() {
			waiting.Store(false)
			task()
		})
	}
}

// Do runs the task in its turn, and returns its result. If ctx ends before that turn, Do returns the error of ctx.
func (l *Lane) Do(ctx context.Context, task func() error) error {
	begun, ended := make(chan struct{}), make(chan struct{})
	defer close(ended)
	l.Go(func() {
		close(begun)
		<-ended
	})

	select {
	case <-begun:
		return task()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// next returns the next task of a worker, or nil if the worker must end.
func (l *Lane) next() func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) > 0 {
		task := l.waiting[0]
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
		return task
	}

	l.waiting = nil
	l.workers--
	if l.workers == 0 {
		close(l.idle)
	}
	return nil
}

// wait returns once all earlier tasks have ended.
func (l *Lane) wait() {
	l.mu.Lock()
	idle := l.idle
	l.mu.Unlock()
	if idle != nil {
		<-idle
	}
}
