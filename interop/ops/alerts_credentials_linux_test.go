package ops

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// alertsOnCredentials runs all faults at once, because each takes 30 real seconds to clear.
func alertsOnCredentials(d *alertTest) {
	const standalone = "note not-replicated"
	f := harness.StartClientFixture(d.t, "app", "soon", "later")
	admin := (&harness.AdminFixture{Lookupds: []string{f.Lookupd.HTTP}}).StartAdmin(d.t, "ours")
	d.addTargets("nsqlookupd", f.Lookupd.HTTP)
	d.addTargets("nsqd", f.NSQD.HTTP)
	mustPublish := func(pair tls.Certificate) {
		if !f.Publish(pair) {
			d.t.Fatal("the publish was refused")
		}
	}
	mustFail := func(pair tls.Certificate) {
		for range 3 {
			if f.Publish(pair) {
				d.t.Fatal("the publish was accepted")
			}
		}
	}
	if err := harness.Consumer(d.t, "t", func(*nsq.Message) error { return nil }).ConnectToNSQD(f.NSQD.TCP); err != nil {
		d.t.Fatal(err)
	}

	mustPublish(f.Sign("ca", "soon", 3))
	mustPublish(f.Sign("ca", "later", 25))
	d.betweenScrapes = func() {
		mustFail(f.Sign("ca", "app", -1))
		mustFail(f.Pair("lost"))
		mustFail(f.Sign("ca", "roleless", 365))
	}
	d.awaitAlerts(time.Minute, "NSQClientCertificateExpires", "NSQClientCertificateExpiresSoon", "NSQClientDenied", "NSQClientRefused", "NSQClientRevoked")
	d.awaitProblems(f.Lookupd.HTTP, admin, standalone, "down client-refused app", "degraded client-revoked lost", "down client-denied roleless",
		"degraded client-certificate soon", "note client-certificate later")

	d.betweenScrapes = nil
	for _, name := range []string{"app", "lost", "soon", "later"} {
		mustPublish(f.Sign("ca", name, 365))
	}
	d.awaitAlerts(time.Minute)
	d.awaitProblems(f.Lookupd.HTTP, admin, standalone)

	mustFail(f.Sign("lost", "app", -1))
	d.awaitProblems(f.Lookupd.HTTP, admin, standalone, "note unknown-clients")
	if alerts := d.pass(10 * time.Minute); len(alerts) > 0 {
		d.t.Errorf("a forged certificate raises %q", alerts)
	}
}

// awaitProblems waits until nsqctl and nsqadmin report exactly the given problems, each as "SEVERITY KIND [CLIENT]".
func (d *alertTest) awaitProblems(lookupd, admin string, want ...string) {
	d.t.Helper()
	slices.Sort(want)
	severities := map[string]string{"info": "note", "warn": "degraded", "bad": "down"}
	harness.Eventually(d.t, alertLimit, fmt.Sprintf("the problems are %q", want), func() error {
		var status struct {
			Problems []struct{ Severity, Kind, Subject string }
		}
		var overview struct {
			Verdict struct {
				Problems []struct{ Level, Kind, Client string }
			}
		}
		_, out, _ := harness.NSQCtl(d.t, []string{lookupd}, "status", "-o", "json")
		if err := errors.Join(json.Unmarshal([]byte(out), &status), harness.Get(admin, "/api/overview", &overview)); err != nil {
			return err
		}

		var inStatus, inAdmin []string
		for _, p := range status.Problems {
			_, client, _ := strings.Cut(p.Subject, "client ")
			inStatus = append(inStatus, strings.TrimSpace(p.Severity+" "+p.Kind+" "+client))
		}
		for _, p := range overview.Verdict.Problems {
			inAdmin = append(inAdmin, strings.TrimSpace(severities[p.Level]+" "+p.Kind+" "+p.Client))
		}
		slices.Sort(inStatus)
		slices.Sort(inAdmin)
		if !slices.Equal(inStatus, want) || !slices.Equal(inAdmin, want) {
			return fmt.Errorf("nsqctl reports %q, and nsqadmin %q", inStatus, inAdmin)
		}
		return nil
	})
}
