package idset

// ID returns the hexadecimal message ID with the given key.
func ID(key uint64) (id [16]byte) {
	n := Number(key)>>counterBits<<(counterBits+nodeBits) | key>>numberBits<<counterBits | key&(1<<counterBits-1)
	for i := range id {
		id[i] = "0123456789abcdef"[n>>(60-4*i)&0xf]
	}
	return id
}
