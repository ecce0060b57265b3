package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func TestImportDoesNotSendTheTokenToSources(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		source := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if header := r.Header.Get("Authorization"); header != "" {
				t.Errorf("%s received Authorization: %s", r.URL.Path, header)
			}
			fmt.Fprint(w, `{"topics":["orders"],"channels":["billing"]}`)
		}))
		member := lookupdtest.StartCluster(t, 1)[0]
		if out := outputOf(t, member.HTTP, "cluster import --yes --lookupd-token=secret "+source.URL); !strings.Contains(out, "imported 1 topic and 1 channel") {
			t.Errorf("cluster import did not report 1 topic and 1 channel:\n%s", out)
		}
	})
}
