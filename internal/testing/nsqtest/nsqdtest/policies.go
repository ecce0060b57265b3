package nsqdtest

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd"
)

// StartWithPolicies starts an nsqd without nsqlookupds that enforces the given policies.
func StartWithPolicies(t testing.TB, policies ...policy.Policy) *NSQD {
	t.Helper()
	document, err := json.Marshal(policy.Document{Revision: 1, Policies: policies})
	if err != nil {
		t.Fatal(err)
	}
	file := fmt.Appendf(nil, `{"format":1,"crc32":%d,"document":%s}`, crc32.ChecksumIEEE(document), document)
	return StartWith(t, func(o *nsqd.Options) {
		if err := os.WriteFile(filepath.Join(o.DataPath, "nsqd.policies.json"), file, 0o600); err != nil {
			t.Fatal(err)
		}
	})
}
