package devcluster

import (
	"bufio"
	"bytes"
	"io"
	"os"

	"github.com/muesli/cancelreader"
	"golang.org/x/term"

	"nsqraft/cmd/nsqctl/internal/render"
)

// A keyboard reads the commands for nsqctl dev: single keys on a terminal, otherwise lines.
type keyboard struct {
	input <-chan string // one key or line per value; never closed
	out   io.Writer     // destination for responses
	keys  bool

	reader cancelreader.CancelReader // nil if reads cannot be cancelled
	done   chan struct{}             // closed when the reading goroutine exits
	quit   chan struct{}             // closed by close
	reset  func()                    // restores the terminal's mode
}

const (
	ctrlC = 3
	ctrlD = 4
)

// maxLineSize is the maximum length of an input line, in bytes.
const maxLineSize = 1024

// openKeyboard starts reading stdin. On a terminal, it calls quit as soon as the user presses
// a quit key, even while a command is running. The end of piped input does not call quit.
func openKeyboard(stdin io.Reader, stdout io.Writer, quit func()) (*keyboard, error) {
	said := make(chan string)
	k := &keyboard{input: said, out: stdout, done: make(chan struct{}), quit: make(chan struct{}), reset: func() {}}
	if f, ok := stdin.(*os.File); ok && render.IsTerminal(stdin) && render.IsTerminal(stdout) {
		before, err := term.MakeRaw(int(f.Fd()))
		if err != nil {
			return nil, err
		}
		k.keys = true
		k.out = rawWriter{stdout}
		k.reset = func() { term.Restore(int(f.Fd()), before) } // fails only if the terminal is gone
	}

	reader := stdin
	// This fails for a regular file, which needs no cancelling: reading one never blocks.
	if r, err := cancelreader.NewReader(stdin); err == nil {
		k.reader = r
		reader = r
	}

	go func() {
		defer close(k.done)
		if k.keys {
			k.readKeys(reader, said, quit)
		} else {
			k.readLines(reader, said)
		}
	}()
	return k, nil
}

// close stops reading and restores the terminal. If stdin is not a file, a pending read may
// outlive the call.
func (k *keyboard) close() {
	close(k.quit)
	if k.reader == nil || k.reader.Cancel() {
		<-k.done
	}
	if k.reader != nil {
		k.reader.Close()
	}
	k.reset()
}

func (k *keyboard) readKeys(r io.Reader, said chan<- string, quit func()) {
	defer quit() // the terminal closed, or the user quit
	var key [1]byte
	for {
		if _, err := r.Read(key[:]); err != nil {
			return
		}
		switch key[0] {
		case ctrlC, ctrlD, 'q', 'Q':
			return
		}
		select {
		case said <- string(key[:]):
		case <-k.quit:
			return
		}
	}
}

func (k *keyboard) readLines(r io.Reader, said chan<- string) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineSize)
	for lines.Scan() {
		select {
		case said <- lines.Text():
		case <-k.quit:
			return
		}
	}
}

// A rawWriter converts LF to CRLF for a terminal in raw mode.
type rawWriter struct{ w io.Writer }

func (r rawWriter) Write(text []byte) (int, error) {
	if _, err := r.w.Write(bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))); err != nil {
		return 0, err
	}
	return len(text), nil
}
