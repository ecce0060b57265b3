package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nsqio/go-nsq"
)

const (
	// The backoff after a write error starts at firstPause and doubles up to maxPause.
	firstPause = time.Second
	maxPause   = 10 * time.Second

	// maxWaiting is the maximum number of messages buffered for a busy recorder. Further
	// in-flight messages wait in go-nsq and in the sockets.
	maxWaiting = 2500

	// leastWait is the lower limit to which message timeouts can reduce the sync interval.
	leastWait = 100 * time.Millisecond

	// defaultMsgTimeout is nsqd's default --msg-timeout.
	defaultMsgTimeout = time.Minute
)

// consumer is the part of consume.Consumer that a recorder uses.
type consumer interface {
	IsStarved() bool
	ChangeMaxInFlight(int)
}

// A recorder writes the messages of one topic to files. It finishes a message after syncing
// it, and requeues the message if writing fails.
type recorder struct {
	// Read-only.
	opts     *options
	log      hclog.Logger
	names    naming
	messages chan *nsq.Message // from the consumer
	reopen   chan struct{}     // signalled on SIGHUP; capacity 1
	ended    chan struct{}     // closed when run has returned

	// Owned by run.
	consumer consumer
	ticker   *time.Ticker
	wait     time.Duration // interval of ticker
	file     *file         // nil: none is open
	name     string        // name of the last opened file, containing <REV>
	rev      int
	opened   time.Time
	pending  []*nsq.Message // appended to file but not yet finished
	unmoved  bool           // files may be left in --work-dir
	stopping bool
	failed   error            // error of the last write; nil if it succeeded
	pause    time.Duration    // current backoff
	retry    <-chan time.Time // fires at the end of the backoff; nil while consuming
}

func newRecorder(o *options, topic string, log hclog.Logger) (*recorder, error) {
	names, err := newNaming(o, topic)
	if err != nil {
		return nil, err
	}
	return &recorder{
		opts:     o,
		log:      log.With("topic", topic),
		names:    names,
		messages: make(chan *nsq.Message, min(o.source.Config.MaxInFlight, maxWaiting)),
		reopen:   make(chan struct{}, 1),
		ended:    make(chan struct{}),
	}, nil
}

// HandleMessage implements nsq.Handler. It passes m to run, which finishes or requeues it.
func (r *recorder) HandleMessage(m *nsq.Message) error {
	m.DisableAutoResponse()
	select {
	case r.messages <- m:
	case <-r.ended: // nsqd will redeliver m
	}
	return nil
}

// run writes the messages from c until stopped is closed, which signals that no more will
// arrive. After stopping is closed, it syncs without waiting for further messages. It returns
// the last write error, unless a later write succeeded.
func (r *recorder) run(c consumer, stopping, stopped <-chan struct{}) error {
	defer close(r.ended)
	r.consumer = c
	if r.opts.moves() {
		r.moveLeft()
	}
	r.wait = r.opts.longestWait()
	r.ticker = time.NewTicker(r.wait)
	defer r.ticker.Stop()
	for {
		select {
		case m := <-r.messages:
			r.record(m)
			// Waiting for a larger batch is pointless if no message can arrive before the pending ones are finished.
			batchFull := len(r.pending) >= r.opts.source.Config.MaxInFlight
			if batchFull || (len(r.messages) == 0 && (r.stopping || r.consumer.IsStarved())) {
				r.sync()
			}
		case <-r.ticker.C:
			r.tick()
		case <-r.reopen:
			r.log.Info("received SIGHUP; reopening files")
			r.closeFile()
		case <-r.retry:
			r.retry = nil
			if !r.stopping {
				r.consumer.ChangeMaxInFlight(r.opts.source.Config.MaxInFlight)
			}
		case <-stopping:
			stopping = nil
			r.stopping = true
			r.sync() // the consumer's Stop waits for these messages
		case <-stopped:
			r.closeFile()
			return r.failed
		}
	}
}

// reopenFile asks run to sync and close the file. The next message opens a file again.
func (r *recorder) reopenFile() {
	select {
	case r.reopen <- struct{}{}:
	default: // a request is already pending
	}
}

// record appends m to the current file, rotating it if necessary. During a backoff it requeues
// m.
func (r *recorder) record(m *nsq.Message) {
	if m.Attempts > 1 && slices.ContainsFunc(r.pending, func(p *nsq.Message) bool { return p.ID == m.ID && p.NSQDAddress == m.NSQDAddress }) {
		r.hurry(m)
		return
	}

	previous := r.file
	if r.retry == nil {
		r.ready()
	}
	if r.retry != nil {
		m.RequeueWithoutBackoff(0) // m may have been sent before the consumer paused
		return
	}

	r.pending = append(r.pending, m)
	err := r.file.append(m.Body)
	switch {
	case err != nil:
	case !r.opts.gzip && len(r.messages) == 0:
		err = r.file.flush() // for readers such as tail -f
	case r.opts.gzip && r.file != previous:
		r.sync() // as in upstream NSQ, the new file is valid gzip at once
	}
	if err != nil {
		r.fail(err)
	}
}

// hurry handles the redelivery of a message that is already pending in the file. The message
// exceeded nsqd's --msg-timeout, which go-nsq does not expose, so hurry syncs and halves the
// sync interval.
func (r *recorder) hurry(m *nsq.Message) {
	r.pending = append(r.pending, m) // respond to every delivery
	r.sync()
	r.wait = max(r.wait/2, leastWait)
	r.ticker.Reset(r.wait)
	r.log.Warn("messages time out before they are synced, syncing more often", "nsqd", m.NSQDAddress, "interval", r.wait)
}

// tick performs the periodic work: retrying moves, rotating and syncing.
func (r *recorder) tick() {
	if r.unmoved {
		r.moveLeft()
	}
	switch {
	case r.retry != nil:
	case !r.opts.skipEmptyFiles:
		r.ready()
	case r.file != nil && r.due():
		r.closeFile()
	}
	r.sync()
}

// sync syncs the file and finishes the pending messages.
func (r *recorder) sync() {
	if len(r.pending) == 0 {
		return
	}
	if err := r.file.sync(); err != nil {
		r.fail(err)
		return
	}
	r.log.Debug("synced", "messages", len(r.pending))
	r.recovered()
	for _, m := range r.pending {
		m.Finish()
	}
	clear(r.pending)
	r.pending = r.pending[:0]
}

// recovered resets the error and the backoff after a successful write.
func (r *recorder) recovered() {
	if r.failed != nil {
		r.log.Info("files can be written again", "file", r.file.Name())
		r.failed, r.pause = nil, 0
	}
}

// fail abandons the file, requeues the pending messages and pauses consumption. Other
// consumers can receive the messages during the pause.
func (r *recorder) fail(err error) {
	r.failed = err
	r.pause = min(max(2*r.pause, firstPause), maxPause)
	r.retry = time.After(r.pause)
	r.log.Error("cannot write the file; requeuing messages", "err", err, "messages", len(r.pending), "again_in", r.pause)
	r.consumer.ChangeMaxInFlight(0)
	for _, m := range r.pending {
		m.RequeueWithoutBackoff(0)
	}
	clear(r.pending)
	r.pending = r.pending[:0]
	if r.file != nil {
		switch kept := r.file.abandon(); {
		case !kept:
			r.rev-- // the file was removed, so reuse its revision
		case r.opts.moves():
			r.move(r.name, r.rev)
		}
		r.file = nil
	}
}

// ready opens the current file, rotating first if necessary. On error it calls fail.
func (r *recorder) ready() {
	if r.file != nil && r.due() {
		r.closeFile()
	}
	if r.file == nil && r.retry == nil {
		if err := r.open(); err != nil {
			r.fail(err)
		}
	}
}

// due reports whether the file must be rotated, and logs the reason.
func (r *recorder) due() bool {
	o := r.opts
	age := time.Since(r.opened)
	switch {
	case r.names.at(time.Now()) != r.name:
		r.log.Info("rotating the file because <DATETIME> changed", "file", r.file.Name())
	case o.rotateInterval > 0 && age > o.rotateInterval:
		r.log.Info("rotating the file because it reached --rotate-interval", "file", r.file.Name(), "age", age)
	case o.rotateSize > 0 && r.file.size > o.rotateSize:
		r.log.Info("rotating the file because it reached --rotate-size", "file", r.file.Name(), "bytes", r.file.size)
	default:
		return false
	}
	return true
}

// closeFile syncs and closes the file, if one is open, and moves it to --output-dir.
func (r *recorder) closeFile() {
	r.sync()
	if r.file == nil {
		return
	}
	if err := r.file.finish(); err != nil {
		r.fail(err)
		return
	}
	r.recovered()
	r.file = nil
	if r.opts.moves() {
		r.move(r.name, r.rev)
	}
}

// open opens the file for the current time. It uses the first revision that is unused or, when
// appending, that does not exceed --rotate-size.
func (r *recorder) open() error {
	name := r.names.at(time.Now())
	if name == r.name {
		r.rev++
	} else {
		r.name, r.rev = name, 0
	}
	for ; ; r.rev++ {
		f, err := r.openRev()
		switch {
		case errors.Is(err, fs.ErrExist) && r.opts.exclusive():
			continue
		case err != nil:
			r.rev-- // retry this revision next time
			return err
		case r.opts.rotateSize > 0 && f.size > r.opts.rotateSize:
			f.Close()
			continue
		}
		if r.opts.gzip {
			f.compress(r.opts.gzipLevel)
		}
		r.file, r.opened = f, time.Now()
		r.log.Info("opened a file", "file", f.Name())
		return nil
	}
}

// openRev opens the file called r.name of revision r.rev.
func (r *recorder) openRev() (*file, error) {
	name := withRev(r.name, r.rev)
	path := filepath.Join(r.opts.workDir, name)
	if err := makeDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	if !r.opts.exclusive() {
		return appendTo(path)
	}
	if r.opts.moves() {
		// Skip a name that is taken in --output-dir now, rather than when moving the file.
		if _, err := os.Lstat(filepath.Join(r.opts.outputDir, name)); !errors.Is(err, fs.ErrNotExist) {
			if err == nil {
				err = errTaken
			}
			return nil, err
		}
	}
	return createFile(path)
}
