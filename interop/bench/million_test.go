package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestSortedLookupIgnoresOnlyTheOrderOfNSQDs(t *testing.T) {
	lookup := func(body string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, body)
		}))
		defer server.Close()
		result, err := sortedLookup(server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return result
	}

	before := lookup(`{"channels":["c"],"producers":[{"tcp_port":1},{"tcp_port":2}]}`)
	for body, want := range map[string]bool{
		`{"channels":["c"],"producers":[{"tcp_port":2},{"tcp_port":1}]}`: true,
		`{"channels":["c"],"producers":[{"tcp_port":1},{"tcp_port":3}]}`: false,
		`{"channels":["c"],"producers":[{"tcp_port":1}]}`:                false,
		`{"channels":[],"producers":[{"tcp_port":1},{"tcp_port":2}]}`:    false,
	} {
		if got := lookup(body) == before; got != want {
			t.Errorf("%s equals %s: %v; want %v", body, before, got, want)
		}
	}
}
