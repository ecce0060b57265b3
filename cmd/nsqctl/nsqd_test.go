package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

// After a restart, upstream nsqd has queued messages that its message_count does not include.
func TestNSQDDescribeAgreesWithChannelListAfterAnUpstreamRestart(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		var answers map[string]string
		daemons := nsqtest.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if answers[r.URL.Path] == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, answers[r.URL.Path])
		}))
		address := daemons.Listener.Addr().(*net.TCPAddr)
		answers = map[string]string{
			"/info": `{"version":"1.3.0"}`, "/topics": `{"topics":["t"]}`, "/channels": `{"channels":["c"]}`,
			"/nodes": fmt.Sprintf(`{"producers":[{"broadcast_address":%q,"http_port":%d,"tcp_port":%[2]d,"topics":["t"],"tombstones":[false]}]}`, address.IP, address.Port),
			"/stats": `{"version":"1.3.0","health":"OK","topics":[{"topic_name":"t","channels":[{"channel_name":"c","depth":40,"backend_depth":40}]}]}`,
		}
		daemons.Start()

		output := func(command string) []byte {
			var out, notes bytes.Buffer
			args := strings.Fields(command + " -o json --timeout=1m --lookupd-http-address=" + daemons.URL)
			if code := runInTest(t.Context(), t, args, strings.NewReader(""), &out, &notes, noEnvironment); code != exitOK {
				t.Fatalf("%s: exit code %d: %s", command, code, &notes)
			}
			return out.Bytes()
		}
		var listed []channelRow
		var described struct {
			Channels []channelRow `json:"channel_list"`
		}
		json.Unmarshal(output("channel ls"), &listed)
		json.Unmarshal(output("nsqd describe "+address.String()), &described)

		if got := described.Channels; len(got) != 1 || got[0].Depth != 40 || got[0].Finished != 0 || !slices.Equal(got, listed) {
			t.Errorf("nsqd describe has %+v, and channel ls has %+v; want depth 40 and no finished message in both", got, listed)
		}
	})
}
