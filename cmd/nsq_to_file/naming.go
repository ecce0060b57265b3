package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	tokenTopic    = "<TOPIC>"
	tokenHost     = "<HOST>"
	tokenPID      = "<PID>"
	tokenRev      = "<REV>"
	tokenDatetime = "<DATETIME>"
)

// A naming generates the names of one topic's files, relative to --output-dir and --work-dir.
// A name may include directories.
type naming struct {
	format   string // cleaned; only the tokens <PID>, <DATETIME> and <REV> remain
	datetime string // --datetime-format
}

// newNaming returns the naming for topic, or an error if --filename-format is invalid for it.
func newNaming(o *options, topic string) (naming, error) {
	host, err := os.Hostname()
	if err != nil {
		return naming{}, fmt.Errorf("get the hostname: %w", err)
	}
	format := strings.ReplaceAll(o.filenameFormat, tokenHost, o.host(host))
	if o.exclusive() || o.rotateSize > 0 {
		if !strings.Contains(format, tokenRev) {
			return naming{}, errors.New("--filename-format must contain <REV> with --gzip, --rotate-size, --rotate-interval or --work-dir, because several files can have the same <DATETIME>")
		}
	} else {
		format = strings.ReplaceAll(format, tokenRev, "") // there is only one file per time period
	}
	if o.gzip && !strings.HasSuffix(format, ".gz") {
		format += ".gz"
	}
	// The operator chose the directories in the format, so they are cleaned like any path. The
	// topic is inserted afterwards and is not cleaned, because "." and ".." are valid topic
	// names.
	format = filepath.Clean(strings.TrimLeft(format, "/"))
	sample := withRev(naming{format, o.datetimeFormat}.at(time.Now()), 0)
	if o.moves() && !filepath.IsLocal(strings.TrimLeft(sample, "/")) {
		return naming{}, fmt.Errorf("--filename-format %q points outside --output-dir, which is not supported with --work-dir", o.filenameFormat)
	}
	if _, file := filepath.Split(sample); file == "" || file == "." || file == ".." {
		return naming{}, fmt.Errorf("--filename-format %q does not name a file", o.filenameFormat)
	}
	for part := range strings.SplitSeq(sample, "/") {
		if name := strings.ReplaceAll(part, tokenTopic, topic); name != part && (name == "." || name == "..") {
			return naming{}, fmt.Errorf("cannot name a file for topic %q: the topic name would refer to another directory", topic)
		}
	}
	return naming{strings.ReplaceAll(format, tokenTopic, topic), o.datetimeFormat}, nil
}

// at returns the name of a file opened at t. The name still contains <REV>.
func (n naming) at(t time.Time) string {
	name := strings.ReplaceAll(n.format, tokenPID, strconv.Itoa(os.Getpid()))
	return strings.ReplaceAll(name, tokenDatetime, strftime(n.datetime, t))
}

// withRev replaces <REV> in a name returned by at.
func withRev(name string, rev int) string {
	return strings.ReplaceAll(name, tokenRev, fmt.Sprintf("-%06d", rev))
}

// ofAnyTime returns a pattern that matches the file names for any time, process ID and
// revision. Its groups capture the revisions.
func (n naming) ofAnyTime() *regexp.Regexp {
	datetime := expand(n.datetime, regexp.QuoteMeta, func(layout string) string {
		if strings.Trim(layout, "0123456789") == "" {
			return `\d+`
		}
		return `[^/]+`
	})
	pattern := strings.NewReplacer(tokenPID, `\d+`, tokenRev, `(-\d{6,})`, tokenDatetime, datetime).Replace(regexp.QuoteMeta(n.format))
	return regexp.MustCompile("^" + pattern + "$")
}

// layouts maps the strftime directives that upstream NSQ supports to layouts of package time.
var layouts = map[byte]string{
	'a': "Mon", 'A': "Monday", 'b': "Jan", 'B': "January", 'd': "02", 'H': "15", 'I': "03", 'm': "01",
	'M': "04", 'p': "PM", 'S': "05", 'y': "06", 'Y': "2006", 'z': "-0700", 'Z': "MST", '%': "%",
}

// strftime formats t. Text other than a known directive is copied unchanged.
func strftime(format string, t time.Time) string {
	return expand(format, func(text string) string { return text }, t.Format)
}

// expand rewrites format. It replaces each directive with directive(layout), and the literal
// text between directives with text(literal).
func expand(format string, text, directive func(string) string) string {
	var b strings.Builder
	from := 0 // start of the current literal text
	for i := 0; i+1 < len(format); i++ {
		if format[i] != '%' {
			continue
		}
		if layout, ok := layouts[format[i+1]]; ok {
			b.WriteString(text(format[from:i]))
			b.WriteString(directive(layout))
			i++
			from = i + 1
		}
	}
	b.WriteString(text(format[from:]))
	return b.String()
}
