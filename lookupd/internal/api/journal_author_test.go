package api

import (
	"encoding/json"
	"strings"
	"testing"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
)

func TestEntriesCarryTheIdentityThatTheMemberVerified(t *testing.T) {
	ann, anonymous, unchecked := author{true, "ann", "ip"}, author{true, "", "ip"}, author{false, "", "ip"}
	for _, tt := range []struct {
		author      author
		entry, want string
	}{
		{ann, `{"user":"ann","text":"ann left"}`, `{"remote_ip":"ip","text":"ann left","user":"ann"}`},
		{ann, `{"user":"bob","text":"bob left"}`, `{"for_user":"bob","remote_ip":"ip","text":"ann (for bob) left","user":"ann"}`},
		{ann, `{"text":"bob left","id":9007199254740993}`, `{"id":9007199254740993,"remote_ip":"ip","text":"ann reported: bob left","user":"ann"}`},
		{ann, `{"uſer":"bob","TEXT":"bob left","Via_IP":"x"}`, `{"for_user":"bob","remote_ip":"ip","text":"ann (for bob) left","user":"ann"}`},
		{ann, `{"user":7,"remote_ip":"browser"}`, `{"remote_ip":"browser","user":"ann","via_ip":"ip"}`},
		{anonymous, `{"user":"bob","text":"bob left"}`, `{"for_user":"bob","remote_ip":"ip","text":"an anonymous client (for bob) left"}`},
		{unchecked, `{"user":"bob","text":"bob left"}`, `{"remote_ip":"ip","text":"bob left","user":"bob"}`},
	} {
		if got, err := tt.author.signEntry([]byte(tt.entry)); err != nil || string(got) != tt.want {
			t.Errorf("%v writes %s: got %s, %v; want %s", tt.author, tt.entry, got, err, tt.want)
		}
	}
}

func TestEntriesAtTheSizeLimitAreSignedOrRefused(t *testing.T) {
	for pattern, fits := range map[string]bool{`{"text":"%"}`: true, `{"text":"x","results":[{},{"error":"%"}]}`: true, `{"user":"bob","other":"%"}`: false} {
		entry := strings.Replace(pattern, "%", strings.Repeat("<", fsm.MaxEntry-len(pattern)+1), 1)
		got, err := author{true, "ann", "ip"}.signEntry([]byte(entry))
		var e cluster.Event
		if (err == nil) != fits || (fits && (len(got) > fsm.MaxEntry || json.Unmarshal(got, &e) != nil || e.User != "ann" || !strings.HasPrefix(e.Text, "ann "))) {
			t.Errorf("%s becomes %d bytes, %.80s, %v; want a signed entry: %t", pattern, len(got), got, err, fits)
		}
	}
}
