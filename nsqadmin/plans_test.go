package nsqadmin_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func asForm(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") }

var hiddenField = regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`)

// confirmed returns the form of a confirmation page, after the user has typed the text typed.
func confirmed(page testkit.Response, typed string) string {
	form := url.Values{"typed": {typed}}
	_, section, _ := strings.Cut(page.Body, `id="confirm"`)
	for _, m := range hiddenField.FindAllStringSubmatch(section, -1) {
		form.Add(m[1], html.UnescapeString(m[2]))
	}
	return form.Encode()
}

func TestConfirmationIsRepeatedIfTheQueueGainedAnNSQD(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for _, path := range []string{"/topics/t", "/topics"} {
			lookupd := lookupdtest.Start(t)
			a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
			a.Publish("t", "1")
			in := testkit.StartWith(t, lookupd.HTTP)
			page := in.Await(path+"?confirm=delete&name=t", "the preview", testkit.Contains("Drops 1 message"))
			b.Publish("t", "2")
			lookupd.AwaitProducers("t", 2)
			page = in.Do("POST", path, confirmed(page, "t"), asForm)
			if page.Status != http.StatusUnprocessableEntity || !strings.Contains(page.Body, "Drops 2 messages") {
				t.Fatalf("%s returns %d %s, want a confirmation for both nsqds", path, page.Status, page.Body)
			}
			if got := in.Do("POST", path, confirmed(page, "t"), asForm); got.Status != http.StatusSeeOther {
				t.Fatalf("the second confirmation at %s returns %d %s", path, got.Status, got.Body)
			}
			lookupd.AwaitProducers("t", 0)
		}
	})
}

// The form that retries a deletion names the nsqds on which it failed.
func TestDeletionOnOneNSQDKeepsTheOthersRegistered(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
		a.Publish("t", "1")
		b.Publish("t", "2")
		lookupd.AwaitProducers("t", 2)
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await("/api/topics/t", "the nsqd", testkit.Contains(b.HTTP))
		if got := in.Do("POST", "/topics/t", "action=delete&confirmed=1&typed=t&node="+b.HTTP, asForm); got.Status != http.StatusSeeOther {
			t.Fatalf("the deletion returns %d %s", got.Status, got.Body)
		}
		lookupd.AwaitProducers("t", 1)
	})
}

func TestEmptyingACopiedChannelReportsThatTheTopicKeepsTheMessages(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		nsqd := testkit.StubDaemon(t, map[string]string{
			"/info":          `{"version":"1.3.0"}`,
			"/stats":         `{"health":"OK","topics":[{"topic_name":"t","depth":100,"channels":[{"channel_name":"c","depth":100,"copied":true,"topic_depth":100}]}]}`,
			"/channel/empty": "",
		})
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{nsqd} })
		in.Await("/api/topics/t/c", "the channel", testkit.Contains("channel_name"))
		for name, got := range map[string]testkit.Response{
			"API":          in.Do("POST", "/api/topics/t/c", `{"action":"empty"}`),
			"confirmation": in.Get("/topics/t/c?confirm=empty"),
			"form":         in.Do("POST", "/topics/t/c", "action=empty&confirmed=1", asForm),
		} {
			if got.Status != http.StatusOK || !strings.Contains(got.Body, "Topic t still keeps 100 messages") {
				t.Errorf("the %s returns %d without the warning: %.300s", name, got.Status, got.Body)
			}
		}
	})
}
