package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/outage"
)

// productionWindows is the duration of each load, in units of -window.
const productionWindows = 5

// A siteRun measures one product on three hosts. It has a process of its own, whose exit ends all
// daemons, connections and consumers.
type siteRun struct {
	Product                    string
	Server, NSQLookupd, NSQCtl string // paths of the programs; Server is the product's broker
	Dir                        string // absolute, for data and logs
	Profiles                   string // directory for the profiles of the nsqds; empty: none
	Window                     time.Duration
	Shared                     bool // the publishers use one connection
}

type siteResult struct {
	Version string    // of a peer
	Figures []float64 // as in productionFigures
}

var isolatedSite = host.Isolated[siteRun, siteResult]{Variable: "NSQ_BENCH_SITE", Func: siteRun.measure}

func (r siteRun) measure() (result siteResult, err error) {
	app := newApplication(services, "topic-", nil)
	app.shared = r.Shared
	if result.Version, err = r.start(app); err != nil {
		return result, fmt.Errorf("start: %w", err)
	}
	daemons, err := childProcesses(r.Dir)
	if err != nil {
		return result, err
	}

	// The light load is first, so that it does not pay for the cleanup after saturation.
	light, err := daemons.measureLightLoad(app, 2*r.Window, productionWindows*r.Window)
	if err != nil {
		return result, fmt.Errorf("at %s: %w", lightLoad, err)
	}
	if err := checkSyncedCopies(app, daemons); err != nil {
		return result, err
	}

	app.rate = 0
	app.startPublishers()
	time.Sleep(2 * r.Window)
	saturated, err := daemons.measure(app, productionWindows*r.Window)
	if err := errors.Join(err, r.profile(app.nsqds), app.finish()); err != nil {
		return result, fmt.Errorf("at saturation: %w", err)
	}
	result.Figures = slices.Concat(saturated.values(saturatedMetrics), light.values(lightMetrics))
	return result, nil
}

// start starts the product's cluster, and connects the consumers of app. It returns a peer's version.
func (r siteRun) start(app *application) (version string, err error) {
	scenario := outage.Scenario{NSQD: r.Server, NSQLookupd: r.NSQLookupd, NSQCtl: r.NSQCtl, Dir: r.Dir}
	create := outage.EmptySite
	if r.Product == ourProduct {
		create = outage.StartSite
	}
	site, err := create(scenario)
	if err != nil {
		return "", err
	}
	client.Transport = &http.Transport{TLSClientConfig: site.Admin}

	switch r.Product {
	case rabbitMQ:
		return rabbitCluster{r, site}.start(app)
	case jetStream:
		return natsCluster{r, site}.start(app)
	}
	app.tls, app.proxy = site.Client, outage.PublishAddress
	for _, h := range site.Hosts {
		app.nsqds = append(app.nsqds, &daemon{tcp: h.Name + ":4150", http: "https://" + h.Name + ":4152"})
	}
	return "", app.subscribe()
}

// process prepares a command on h.
func (r siteRun) process(h outage.Host, name string, command ...string) *host.Process {
	name += "-" + h.Name
	return &host.Process{Name: name, Bin: "nsenter", Args: append([]string{"--net=" + h.Namespace}, command...), Log: filepath.Join(r.Dir, name+".log")}
}

// profile saves the profiles of the nsqds, if they were requested.
func (r siteRun) profile(nsqds []*daemon) error {
	if r.Profiles == "" {
		return nil
	}
	if err := os.MkdirAll(r.Profiles, 0o755); err != nil {
		return err
	}
	return each(len(nsqds), len(nsqds), func(i int) error {
		return saveProfiles(nsqds[i].http, filepath.Join(r.Profiles, fmt.Sprint("production-nsqd", i+1)))
	})
}

// checkSyncedCopies fails if the daemons make too few fsyncs to have synced each publish on
// syncedCopies hosts. It publishes one message at a time, so that they cannot share an fsync.
func checkSyncedCopies(app *application, daemons processes) error {
	const publishes = 50
	counter, err := daemons.countFsyncs()
	if err != nil {
		return err
	}
	defer counter.close()

	conn, err := app.connect(0)
	if err != nil {
		return err
	}
	defer conn.close()

	publish := app.publisher(conn)
	err = each(publishes, 1, func(int) error { return publish(0) })
	fsyncs, readErr := counter.read()
	if err := cmp.Or(err, readErr); err != nil {
		return fmt.Errorf("count the fsyncs of consecutive publishes: %w", err)
	}
	if fsyncs < syncedCopies*publishes {
		return fmt.Errorf("%d consecutive publishes made only %d fsyncs, too few for %d synced copies", publishes, fsyncs, syncedCopies)
	}
	return nil
}
