package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"nsqraft/cmd/internal/consume"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/fsutil"
	"nsqraft/internal/units"
)

// options are the flags.
type options struct {
	source       *consume.Options
	topics       command.SparseList
	topicPattern string
	topicRefresh time.Duration
	channel      string

	logLevel  string
	logPrefix string

	outputDir      string
	workDir        string // never empty after prepareFolders
	filenameFormat string
	datetimeFormat string
	hostIdentifier string
	gzip           bool
	gzipLevel      int
	skipEmptyFiles bool
	rotateSize     int64         // bytes; 0: files of any size
	rotateInterval time.Duration // 0: files of any age
	syncInterval   time.Duration

	pattern *regexp.Regexp // compiled from topicPattern by validate; nil matches all topics
}

func (o *options) register(f *command.Flags) {
	o.source.Lenient = true
	o.source.Register(f.FlagSet)
	f.Var(&o.topics, "topic", "topic to archive (may be given several times)")
	f.StringVar(&o.topicPattern, "topic-pattern", "", "regular expression that selects the topics to archive from those registered with nsqlookupd, or from those given with --topic")
	f.DurationVar(&o.topicRefresh, "topic-refresh", time.Minute, "interval at which the nsqlookupds are asked for new topics that match --topic-pattern")
	f.StringVar(&o.channel, "channel", app, "channel to consume")
	f.DurationVar(&o.source.ConnectTimeout, "http-client-connect-timeout", 2*time.Second, "timeout for connecting to an nsqlookupd")
	f.DurationVar(&o.source.RequestTimeout, "http-client-request-timeout", 5*time.Second, "timeout for a request to an nsqlookupd, including the response")
	f.StringVar(&o.logLevel, "log-level", "info", "minimum log `level`: debug, info, warn, error or fatal")
	f.StringVar(&o.logPrefix, "log-prefix", "["+app+"] ", "prefix of each log line")

	f.StringVar(&o.outputDir, "output-dir", ".", "`directory` for the output files; created if it does not exist")
	f.StringVar(&o.workDir, "work-dir", "", "`directory` in which files are written before they are moved to --output-dir; must be on the same file system")
	f.StringVar(&o.filenameFormat, "filename-format", "<TOPIC>.<HOST><REV>.<DATETIME>.log", "file name in --output-dir; <TOPIC>, <HOST>, <PID>, <DATETIME> and <REV> are replaced. <REV> is a sequence number that keeps names unique; it is empty without --gzip, --rotate-size, --rotate-interval or --work-dir")
	f.StringVar(&o.datetimeFormat, "datetime-format", "%Y-%m-%d_%H", "strftime format or Go time layout of <DATETIME> in --filename-format; a new file starts when the value changes")
	f.StringVar(&o.hostIdentifier, "host-identifier", "", "value of <HOST> in --filename-format; may contain <SHORT_HOST> and <HOSTNAME> (default <SHORT_HOST>)")
	f.BoolVar(&o.gzip, "gzip", false, "compress the files with gzip")
	f.IntVar(&o.gzipLevel, "gzip-level", 6, "gzip compression level: 1 (fastest) to 9 (smallest)")
	f.BoolVar(&o.skipEmptyFiles, "skip-empty-files", false, "do not create empty files")
	f.Func("rotate-size", "start a new file after this many uncompressed `bytes`; 0 disables rotation by size", func(text string) (err error) {
		o.rotateSize, err = units.ParseSizeOption(text)
		return err
	})
	f.DurationVar(&o.rotateInterval, "rotate-interval", 0, "start a new file after this interval; 0 disables rotation by age")
	f.DurationVar(&o.syncInterval, "sync-interval", 30*time.Second, "maximum time before a message is synced to disk and finished")
}

// validate checks the flags and compiles the topic pattern.
func (o *options) validate(w *typed.Warnings) error {
	switch {
	case o.channel == "":
		return errors.New("--channel is required")
	case !wire.ValidChannel(o.channel):
		return fmt.Errorf("--channel: %q is not a valid channel name", o.channel)
	case o.source.ConnectTimeout <= 0:
		return errors.New("--http-client-connect-timeout should be positive")
	case o.source.RequestTimeout <= 0:
		return errors.New("--http-client-request-timeout should be positive")
	case o.gzipLevel < 1 || o.gzipLevel > 9:
		return fmt.Errorf("invalid --gzip-level value (%d), should be 1-9", o.gzipLevel)
	case o.syncInterval <= 0:
		return errors.New("--sync-interval should be positive")
	case o.topicRefresh <= 0 && len(o.topics) == 0: // unused with --topic
		return errors.New("--topic-refresh should be positive")
	case o.source.Config.MaxInFlight < 1:
		return errors.New("--max-in-flight should be positive")
	}
	if err := o.source.Validate(); err != nil {
		return err
	}
	return o.validateTopics(w)
}

// prepare creates the directories and checks that files can be created and named as
// configured.
func (o *options) prepare(w *typed.Warnings) error {
	if err := o.prepareFolders(); err != nil {
		return err
	}
	several := len(o.topics) != 1
	if several && !o.exclusive() && !strings.Contains(o.filenameFormat, tokenTopic) {
		w.Addf("--filename-format does not contain <TOPIC>; all topics are appended to one file")
	}
	// One topic is enough to validate the format.
	_, err := newNaming(o, append(o.topics, "topic")[0])
	return err
}

func (o *options) validateTopics(w *typed.Warnings) (err error) {
	switch {
	case len(o.topics) == 0 && o.topicPattern == "":
		return errors.New("--topic or --topic-pattern required")
	case len(o.topics) == 0 && len(o.source.Lookupds) == 0:
		return errors.New("--lookupd-http-address must be specified when no --topic specified")
	}
	o.topics, err = typed.Usable(w, "topic", o.topics, func(topic string) error {
		if !wire.ValidTopic(topic) {
			return fmt.Errorf("%q is not a valid topic name", topic)
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(o.topics)
	o.topics = slices.Compact(o.topics)
	if o.topicPattern == "" {
		return nil
	}
	if o.pattern, err = regexp.Compile(o.topicPattern); err != nil {
		return fmt.Errorf("--topic-pattern: %w", err)
	}
	if len(o.topics) > 0 && !slices.ContainsFunc(o.topics, o.wanted) {
		return errors.New("--topic-pattern matches none of the topics given with --topic")
	}
	return nil
}

// wanted reports whether topic matches --topic-pattern.
func (o *options) wanted(topic string) bool {
	return o.pattern == nil || o.pattern.MatchString(topic)
}

// prepareFolders creates --output-dir and --work-dir if necessary, and checks that they are
// usable. It must be called before moves and exclusive.
func (o *options) prepareFolders() error {
	if o.outputDir == "" && filepath.IsAbs(o.filenameFormat) {
		o.outputDir = "/"
	}
	o.outputDir = filepath.Clean(o.outputDir)
	if err := makeDir(o.outputDir); err != nil {
		return fmt.Errorf("cannot create --output-dir: %w", err)
	}
	if o.workDir == "" {
		o.workDir = o.outputDir
	}
	o.workDir = filepath.Clean(o.workDir)
	if err := makeDir(o.workDir); err != nil {
		return fmt.Errorf("cannot create --work-dir: %w", err)
	}
	if sameDir(o.workDir, o.outputDir) {
		o.workDir = o.outputDir
	}
	if !o.moves() && o.usesExistingSubdirectory() {
		return nil // --output-dir itself need not be writable
	}
	return o.tryFolders()
}

// usesExistingSubdirectory reports whether --filename-format may lead into a directory that
// exists in --output-dir.
func (o *options) usesExistingSubdirectory() bool {
	first, _, nested := strings.Cut(strings.TrimLeft(filepath.Clean(o.filenameFormat), "/"), "/")
	prefix, _, _ := strings.Cut(first, "<")
	entries, _ := os.ReadDir(o.outputDir) // an unreadable directory counts as empty
	return nested && slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return !e.Type().IsRegular() && strings.HasPrefix(e.Name(), prefix)
	})
}

// probeName is the empty file with which tryFolders tests a directory. The name is fixed, so that each
// start removes the file of a process that was killed during its test.
const probeName = ".nsq_to_file-probe"

// tryFolders checks that each directory is writable, and that a file can be linked from --work-dir
// into --output-dir. Several processes may test the same directories at once.
func (o *options) tryFolders() error {
	inOutput := filepath.Join(o.outputDir, probeName)
	if _, err := createProbe(inOutput); err != nil {
		if o.outputDir == "." {
			return fmt.Errorf("cannot write to the working directory; set --output-dir to another directory: %w", err)
		}
		return fmt.Errorf("cannot write to --output-dir: %w", err)
	}
	os.Remove(inOutput)
	if !o.moves() {
		return nil
	}

	inWork := filepath.Join(o.workDir, probeName)
	created, err := createProbe(inWork)
	if err != nil {
		return fmt.Errorf("cannot write to --work-dir: %w", err)
	}
	if !created {
		return nil
	}
	defer os.Remove(inWork)

	err = os.Link(inWork, inOutput)
	concurrent := errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist)
	if err != nil && !concurrent {
		return fmt.Errorf("cannot move files from --work-dir to --output-dir; both must be on the same file system: %w", err)
	}
	os.Remove(inOutput)
	return nil
}

// createProbe replaces the file at path with an empty one. It returns false and no error if the file of
// another process is in the way.
func createProbe(path string) (created bool, err error) {
	os.Remove(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, fsutil.ExplainPermission(err, filepath.Dir(path))
	}
	f.Close()
	return true, nil
}

func sameDir(a, b string) bool {
	ia, err := os.Stat(a)
	if err != nil {
		return false
	}
	ib, err := os.Stat(b)
	return err == nil && os.SameFile(ia, ib)
}

// moves reports whether finished files are moved from --work-dir to --output-dir.
func (o *options) moves() bool { return o.workDir != o.outputDir }

// exclusive reports whether each file is newly created and written by one process. Otherwise
// files are appended to, possibly by several processes.
func (o *options) exclusive() bool { return o.gzip || o.rotateInterval > 0 || o.moves() }

// longestWait returns the maximum time that a message waits for a sync: --sync-interval,
// capped at half the message timeout so that nsqd does not redeliver the message.
func (o *options) longestWait() time.Duration {
	timeout := o.source.Config.MsgTimeout
	if timeout == 0 {
		timeout = defaultMsgTimeout
	}
	return min(o.syncInterval, timeout/2)
}

// host returns the value of <HOST> for the hostname name.
func (o *options) host(name string) string {
	short, _, _ := strings.Cut(name, ".")
	if o.hostIdentifier == "" {
		return short
	}
	return strings.NewReplacer("<SHORT_HOST>", short, "<HOSTNAME>", name).Replace(o.hostIdentifier)
}
