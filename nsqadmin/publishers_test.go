package nsqadmin_test

import (
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestTopicPageListsTCPAndHTTPPublishers(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	n.PublishAs(t, "<checkout>", "t")
	in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{n.HTTP} })
	in.Await("/topics/t?tab=publishers", "both publishers", func(r testkit.Response) bool {
		n.Publish("t", "over HTTP")
		return strings.Contains(r.Body, "&lt;checkout&gt;") && strings.Contains(r.Body, "<b>HTTP and others</b>")
	})
}
