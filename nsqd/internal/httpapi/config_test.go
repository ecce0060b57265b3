package httpapi

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/options"
)

// Upstream v1.3.0 prints the wanted values for the same options.
func TestConfigValuesHaveUpstreamsFormat(t *testing.T) {
	opts := options.Default()
	opts.NodeID = 617
	opts.DataPath = "/data"
	opts.TLSRequired = options.TLSRequiredForAll
	opts.E2EPercentiles = options.Percentiles{1, 0.99}
	opts.AuthHTTPAddresses = []string{"a:1", "b:2"}
	a := &API{opts: opts, log: hclog.NewNullLogger()}
	for key, want := range map[string]string{
		"id":                                 `617`,
		"tcp_address":                        `0.0.0.0:4150`,
		"data_path":                          `/data`,
		"tls_cert":                           ``,
		"msg_timeout":                        `60000000000`,
		"http_client_connect_timeout":        `2000000000`,
		"mem_queue_size":                     `10000`,
		"max_deflate_level":                  `6`,
		"deflate":                            `true`,
		"tls_required":                       `2`,
		"tls_min_version":                    `771`,
		"auth_http_addresses":                `["a:1","b:2"]`,
		"enable_experiment":                  `[]`,
		"e2e_processing_latency_percentiles": `[1,0.99]`,
		"log_prefix":                         `[nsqd] `,
	} {
		value, ok := a.option(key)
		var got string
		switch v := value.(type) {
		case string:
			got = v
		case httpapi.JSON:
			got = string(v)
		default:
			b, err := json.Marshal(v)
			if err != nil {
				t.Error(err)
			}
			got = string(b)
		}
		if !ok || got != want {
			t.Errorf("%s: got %q, want %q", key, got, want)
		}
	}
	for _, key := range []string{"", "-", "config", "node_id", "msg-timeout", "MsgTimeout", "lookupd_tcp_address"} {
		if value, ok := a.option(key); ok {
			t.Errorf("%q: got %v, want nothing", key, value)
		}
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[options.Options]()) {
		if k := httpapi.OptionValue(reflect.ValueOf(opts).Elem().FieldByIndex(field.Index).Interface()); k == nil {
			t.Errorf("%s has no value for /config", field.Name)
		}
	}
}
