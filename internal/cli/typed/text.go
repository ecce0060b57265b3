package typed

import (
	"bufio"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text returns a reader that strips a leading byte-order mark from in, and converts the input
// to UTF-8 if the mark indicates UTF-16. Other input is unchanged. The reader does not block
// for more input than it needs.
func Text(in io.Reader) io.Reader { return &text{in: bufio.NewReader(in)} }

type text struct {
	in  *bufio.Reader
	out io.Reader // nil until the first byte is known
}

func (t *text) Read(p []byte) (int, error) {
	if t.out == nil {
		t.out = t.in
		// Detecting a mark needs three bytes. Check the first byte alone, so that a two-byte
		// interactive line does not block.
		if first, _ := t.in.Peek(1); len(first) > 0 && (first[0] == 0xEF || first[0] == 0xFE || first[0] == 0xFF) {
			t.out = transform.NewReader(t.in, unicode.BOMOverride(transform.Nop))
		}
	}
	return t.out.Read(p)
}

// maxFile is the size limit of ReadFile, in bytes. It leaves room for large revocation lists.
const maxFile = 16 << 20

// ReadFile returns the content of a configuration or PEM file, decoded by Text. A file larger than
// 16 MiB is an error.
func ReadFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(Text(f), maxFile+1))
	if len(content) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB; check that it is the right file", name, maxFile>>20)
	}
	return content, err
}
