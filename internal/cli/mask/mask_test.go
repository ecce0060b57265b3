package mask

import (
	"strings"
	"testing"
)

func TestText(t *testing.T) {
	tests := []struct{ s, want string }{
		{"http://127.0.0.1:4161/path?x=1", "http://127.0.0.1:4161/path?x=1"},
		{`["http://bob:secret@auth:1/","b"]`, `["http://***@auth:1/","b"]`},
		{"http://tokenonly@auth", "http://***@auth"},
		{"http://a/?access_token=abc&y=2", "http://a/?access_token=***&y=2"},
		{"http://a/?y=2&api_key=abc#z", "http://a/?y=2&api_key=***"},
		{"Authorization: Bearer abcdefgh.ijkl-mn", "Authorization: Bearer ***"},
		{"user@example.com", "user@example.com"},
	}
	for _, tt := range tests {
		if got := Text(tt.s); got != tt.want {
			t.Errorf("Text(%q) = %q, want %q", tt.s, got, tt.want)
		}
	}
}

func TestOption(t *testing.T) {
	for _, tt := range []struct{ name, value, want string }{
		{"auth_secret", "abc", "***"}, {"--password", "x", "***"}, {"auth-secret", "", ""}, {"data_path", "/var", "/var"},
		{"auth_http_addresses", "http://u:p@h", "http://***@h"},
		{"notification-http-endpoint", "https://u:p@hooks.example.com/T0/B0/abc", "https://hooks.example.com/..."},
		{"notification_http_endpoint", "hooks.example.com/T0/B0/abc", "***"},
		{"graphite-url", "http://graphite/x", "http://graphite/x"},
	} {
		if got := Option(tt.name, tt.value); got != tt.want {
			t.Errorf("Option(%q, %q) = %q, want %q", tt.name, tt.value, got, tt.want)
		}
	}
}

func TestArguments(t *testing.T) {
	for args, want := range map[string]string{
		"nsqd --lookupd-token=abc --tls-key=/run/secrets/key": "nsqd --lookupd-token=*** --tls-key=/run/secrets/key",
		"nsqd -lookupd-token abc --copies=2":                  "nsqd -lookupd-token *** --copies=2",
		"nsqd --lookupd-token= abc def":                       "nsqd --lookupd-token= *** def",
		"to_nsq --producer-opt auth_secret, abc def":          "to_nsq --producer-opt auth_secret, *** def",
		"nsqadmin --graphite-url http://u:p@g --verbose":      "nsqadmin --graphite-url http://***@g --verbose",
	} {
		if got := strings.Join(Arguments(strings.Split(args, " ")), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
