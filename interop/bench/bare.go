package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"nsqraft/interop/host"
)

// A bareAnswer is the fixed response of the bare handler.
type bareAnswer struct {
	Header http.Header
	Body   []byte
}

// serveBare reads a bareAnswer from in and serves it for every request at addr. This is the
// least work with which a Go server can send those bytes.
func serveBare(addr string, in io.Reader) error {
	var a bareAnswer
	if err := json.NewDecoder(in).Decode(&a); err != nil {
		return fmt.Errorf("read the response to serve: %w", err)
	}
	length := []string{strconv.Itoa(len(a.Body))}
	return http.ListenAndServe(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		for key, values := range a.Header {
			h[key] = values
		}
		h["Content-Length"] = length
		w.Write(a.Body) // an error means that the client has disconnected
	}))
}

// startBare starts a bare handler that replays addr's response to target, and returns its
// address.
func (b *bench) startBare(addr, target string) (string, error) {
	a, err := get(addr, target)
	if err := wantOK(a, err); err != nil {
		return "", err
	}
	for _, own := range []string{"Date", "Content-Length"} {
		a.header.Del(own)
	}
	in, err := json.Marshal(bareAnswer{a.header, a.body})
	if err != nil {
		return "", err
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	bare, err := host.FreeAddress()
	if err != nil {
		return "", err
	}
	p := b.newProcess("bare", self, "-bare="+bare)
	p.In = bytes.NewReader(in)
	if err := p.Start(); err != nil {
		return "", err
	}
	return bare, eventually("the bare handler responds", func() error {
		if err := p.Alive(); err != nil {
			return err
		}
		return wantOK(get(bare, target))
	})
}
