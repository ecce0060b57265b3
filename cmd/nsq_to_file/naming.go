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
	format string // cleaned; only the tokens <PID>, <DATETIME> and <REV> remain
	layout string // --datetime-format, as a layout of package time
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
	layout := timeLayout(o.datetimeFormat)
	sample := withRev(naming{format, layout}.at(time.Now()), 0)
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
	return naming{strings.ReplaceAll(format, tokenTopic, topic), layout}, nil
}

// at returns the name of a file opened at t. The name still contains <REV>.
func (n naming) at(t time.Time) string {
	name := strings.ReplaceAll(n.format, tokenPID, strconv.Itoa(os.Getpid()))
	return strings.ReplaceAll(name, tokenDatetime, t.Format(n.layout))
}

// withRev replaces <REV> in a name returned by at.
func withRev(name string, rev int) string {
	return strings.ReplaceAll(name, tokenRev, fmt.Sprintf("-%06d", rev))
}

// ofAnyTime returns a pattern that matches the file names for any time, process ID and
// revision. Its groups capture the revisions.
func (n naming) ofAnyTime() *regexp.Regexp {
	datetime := anyTime(n.layout)
	pattern := strings.NewReplacer(tokenPID, `\d+`, tokenRev, `(-\d{6,})`, tokenDatetime, datetime).Replace(regexp.QuoteMeta(n.format))
	return regexp.MustCompile("^" + pattern + "$")
}

// directives replaces the strftime directives that upstream NSQ supports with layouts of package time.
var directives = strings.NewReplacer(
	"%a", "Mon", "%A", "Monday", "%b", "Jan", "%B", "January", "%d", "02", "%H", "15", "%I", "03", "%m", "01",
	"%M", "04", "%p", "PM", "%S", "05", "%y", "06", "%Y", "2006", "%z", "-0700", "%Z", "MST", "%%", "%",
)

// timeLayout converts --datetime-format to a layout of package time. As in upstream NSQ, the text between
// the directives is part of the layout, so "2006-01-02" means the same as "%Y-%m-%d".
func timeLayout(format string) string { return directives.Replace(format) }

// layoutPart matches the next part of a time layout. Its groups are a name or a zone, a fraction of
// a second that is omitted if it is zero, and numbers with their padding. Anything else is literal.
var layoutPart = regexp.MustCompile(`(?s)(January|Jan|Monday|Mon|MST|PM|pm|[-Z]07(?::?00){0,2})|([.,]9+)|(_{1,2}2\d*|[0-5]\d*)|.`)

// anyTime returns a regular expression without groups that matches every time in the given layout.
func anyTime(layout string) string {
	var pattern strings.Builder
	for _, part := range layoutPart.FindAllStringSubmatch(layout, -1) {
		switch name, fraction, number := part[1], part[2], part[3]; {
		case name != "":
			pattern.WriteString(`[^/]+`)
		case fraction != "":
			pattern.WriteString(`(?:[.,]\d+)?`)
		case strings.HasPrefix(number, "_"):
			pattern.WriteString(`[_ ]*\d+`)
		case number != "":
			pattern.WriteString(`\d+`)
		default:
			pattern.WriteString(regexp.QuoteMeta(part[0]))
		}
	}
	return pattern.String()
}
