// Package units parses counts, sizes, durations, percentages and times. All programs use it for flags,
// environment variables, configuration files, HTTP parameters and forms, so that a spelling that works
// in one place works in the others. Callers check the range. An error quotes the text.
package units
