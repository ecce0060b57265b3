// Package format converts numbers, sizes, durations and lists to the text that the administration
// tools show.
//
// Most functions return text for sentences and web pages, such as "1.9 MiB". The Compact functions
// return one word, such as "1.9MiB", so that scripts can split nsqctl's tables at spaces.
package format
