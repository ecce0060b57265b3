package format

import "github.com/dustin/go-humanize"

// Bytes formats a byte count, such as 1.9 MiB. It returns Unknown for a negative n.
func Bytes[T int | int64 | uint64](n T) string {
	if n < 0 {
		return Unknown
	}
	return humanize.IBytes(uint64(n))
}

// Size is like Bytes, but formats a negative n as "0 B".
func Size(n int64) string { return Bytes(max(n, 0)) }

// CompactSize formats a number of bytes as one word, such as 1.9MiB. It returns "-" if n is not positive.
func CompactSize(n int64) string {
	if n <= 0 {
		return "-"
	}
	return compact(Bytes(n))
}
