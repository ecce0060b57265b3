package command

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Cancellation interrupts a blocked read. Data that arrived earlier is read normally.
func TestCancellationInterruptsRead(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	in := NewInput(ctx, r)
	defer in.Close()
	lines := bufio.NewReader(in)
	io.WriteString(w, "one\n")
	if line, err := lines.ReadString('\n'); line != "one\n" || err != nil {
		t.Fatalf("read %q, %v; want the first line", line, err)
	}
	result := make(chan error)
	go func() {
		_, err := lines.ReadString('\n') // blocks, because nothing more is written
		result <- err
	}()
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("blocked read returned %v, want context.Canceled", err)
	}
	io.WriteString(w, "two\n")
	if n, err := in.Read(make([]byte, 9)); n != 0 || !errors.Is(err, context.Canceled) {
		t.Errorf("read after cancellation = %d, %v; want 0, context.Canceled", n, err)
	}
}

func TestInputReadsFilesAndPlainReaders(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, r := range []io.Reader{f, strings.NewReader("text")} {
		in := NewInput(t.Context(), r)
		if text, err := io.ReadAll(in); string(text) != "text" || err != nil {
			t.Errorf("%T: read %q, %v; want \"text\"", r, text, err)
		}
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := Open(t.Context(), name+"x"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Open of a missing file = %v, want os.ErrNotExist", err)
	}
}
