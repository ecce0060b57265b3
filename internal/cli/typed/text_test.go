package typed

import (
	"bufio"
	"io"
	"os"
	"testing"
)

func TestReadFileDecodesByteOrderMarks(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "",
		"a":                                   "a",
		"a\r\nb":                              "a\r\nb",
		"\xef\xbb\xbfa\n":                     "a\n",
		"\xff\xfea\x00\n\x00":                 "a\n",
		"\xfe\xff\x00a\x00\n":                 "a\n",
		"\xffa":                               "\xffa",
		"\xef\xbb":                            "\xef\xbb",
		"a\xef\xbb\xbfb":                      "a\xef\xbb\xbfb",
		"\xff\xfe" + "\x3d\xd8\x00\xde\n\x00": "😀\n",
	} {
		got, err := ReadFile(write(t, text))
		if err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
	if _, err := ReadFile(t.TempDir() + "/none"); !os.IsNotExist(err) {
		t.Errorf("ReadFile of a missing file = %v, want a not-exist error", err)
	}
}

// A line that is shorter than a byte-order mark is returned without waiting for more input.
func TestTextDoesNotBlockOnAShortLine(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go io.WriteString(w, "a\n")
	if line, err := bufio.NewReader(Text(r)).ReadString('\n'); line != "a\n" || err != nil {
		t.Errorf("got %q, %v; want the line", line, err)
	}
}
