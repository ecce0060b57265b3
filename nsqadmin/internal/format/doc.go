// Package format converts numbers, sizes, durations and errors to the text that nsqadmin shows.
package format
