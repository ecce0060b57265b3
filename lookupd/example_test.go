package lookupd_test

import (
	"fmt"
	"io"
	"log"
	"net/http"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd"
)

// This example embeds a standalone, in-memory nsqlookupd and calls its HTTP API.
func Example() {
	opts := lookupd.DefaultOptions()
	opts.TCPAddress = "127.0.0.1:0"
	opts.HTTPAddress = "127.0.0.1:0"
	opts.BroadcastAddress = "127.0.0.1"
	if err := opts.Validate(); err != nil {
		log.Fatal(err)
	}
	server := lookupd.New(opts, hclog.NewNullLogger())
	if err := server.Open(); err != nil {
		log.Fatal(err)
	}
	defer server.Close()

	resp, err := http.Get("http://" + server.HTTPAddr().String() + "/ping")
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(body))
	// Output: OK
}
