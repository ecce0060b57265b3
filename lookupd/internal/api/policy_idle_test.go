package api

import (
	"testing"
	"testing/synctest"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
)

func TestMaxIdleRequiresCurrentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		reg.Set(func(f *testkit.Registry) { f.Supported = 9 })
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","max_idle":"7d"}`), 503, "OLDER_MEMBER")
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","max_depth":1}`), 200, `"max_depth":1`)
		reg.Set(func(f *testkit.Registry) { f.Supported = 10 })
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","max_idle":"1ms"}`), 400, "max-idle must be between 1s and 100 years")
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","max_idle":"7d"}`), 200, `[{"topic":"t","max_idle":"168h"}]`)
	})
}

func TestHealthLimitsRequireCurrentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		for body, set := range map[string]uint32{
			`{"topic":"t","delay_limit":"6h"}`: 10,
			`{"topic":"t","loss_limit":50}`:    10,
			`{"topic":"t","loss_limit":-1}`:    11,
		} {
			reg.Set(func(f *testkit.Registry) { f.Supported = set - 1 })
			testkit.WantResponse(t, testkit.Post(h, "/policy/set", body), 503, "OLDER_MEMBER")
			reg.Set(func(f *testkit.Registry) { f.Supported = set })
			testkit.WantResponse(t, testkit.Post(h, "/policy/set", body), 200, "["+body+"]")
		}
	})
}

func TestIdleRouteRecordsAnswersAndReportsTheDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		want := func(body string, status int, part string) {
			t.Helper()
			testkit.WantResponse(t, testkit.Post(h, "/policy/idle", body), status, part)
		}
		want(`{"instance":"I"}`, 200, `{"index":0,"revision":0,"finished":true}`)
		want(`[`, 400, "INVALID_REQUEST")
		want(`{"instance":"I","check":1,"waits_ns":[0]}`, 400, "INVALID_REQUEST")
		want(`{"instance":"I","cluster_id":"other"}`, 503, "OTHER_CLUSTER")

		reg.Apply(t, fsm.StartIdleCheck(0, 0, []*fsmpb.IdleCheck_Channel{{Topic: "t", Channel: "c"}, {Topic: "t", Channel: "d"}}))
		reg.Apply(t, fsm.CreateChannel("t", "c"))
		reg.Apply(t, fsm.CreateChannel("t", "d"))
		const open = `{"index":1,"revision":0,"finished":false,"channels":[{"topic":"t","channel":"c"},{"topic":"t","channel":"d"}]}`
		const idle, used = `{"instance":"I","check":1,"waits_ns":[0,0],"messages":[1,1]}`, `{"instance":"I","check":1,"waits_ns":[0,5],"messages":[1,1]}`
		for _, body := range []string{`{"instance":"I"}`, idle, idle, used, used} {
			want(body, 200, open)
		}
		if index := reg.View().Index(); index != 5 {
			t.Errorf("the log ends at %d, want 5: a repeated answer needs no entry", index)
		}

		reg.Apply(t, fsm.OpenSession(1, testkit.DataProducer("A", "a", "I"))) // a channel expires only while an nsqd has its topic
		reg.Apply(t, fsm.Register(1, "t", ""))
		audit := &fsmpb.Record{Id: "e", Entry: []byte("{}")}
		reg.Apply(t, fsm.FinishIdleCheck(1, []*fsmpb.FinishIdleCheck_Expiry{{Channel: 0, Audit: audit}, {Channel: 1, Audit: audit}}))
		want(idle, 200, `"finished":true,"channels":[{"topic":"t","channel":"c","expired":true},{"topic":"t","channel":"d"}]}`)
		reg.Apply(t, fsm.CreateChannel("t", "c"))
		want(idle, 200, `{"topic":"t","channel":"c","expired":true,"revived":true}`)
		reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
		want(idle, 503, "NO_QUORUM")
	})
}
