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
	"nsqraft/interop/internal/capped"
	"nsqraft/interop/outage"
)

// saturatedWindows is the duration of the saturating load, in units of -window.
const saturatedWindows = 5

// The light load does not depend on -window, because its p99 needs lightSamples publishes. The duration
// has a margin for a product that is behind its schedule at the end.
const (
	lightSamples  = 2000
	lightWarmUp   = 10 * time.Second
	lightDuration = (lightSamples/lightRate + 2) * time.Second
)

// siteHosts is the number of hosts in an outage.Site.
const siteHosts = 3

// A siteRun measures one product on three hosts. It has a process of its own, whose exit ends all
// daemons, connections and consumers.
type siteRun struct {
	Product                    string
	Server, NSQLookupd, NSQCtl string // paths of the programs; Server is the product's broker
	Dir                        string // absolute, for data and logs
	Profiles                   string // directory for the profiles of the nsqds; empty: none
	Window                     time.Duration
	Shared                     bool // the publishers use one connection

	Limits        capped.Limits  // of each host's volume; zero: the hosts share the disk of Dir
	Volumes       capped.Volumes // set by execute, if there are Limits
	StoppedTopics int            // with Limits: the number of topics without consumers; 0: the consumers work
}

type siteResult struct {
	Version string    // of a peer
	Figures []float64 // as in the trial's figures
}

var isolatedSite = host.Isolated[siteRun, siteResult]{Variable: "NSQ_BENCH_SITE", Func: siteRun.measure}

// execute runs measure in its own process. This process serves the volumes.
func (r siteRun) execute() (result siteResult, err error) {
	if r.Limits == (capped.Limits{}) {
		return isolatedSite.Run(r)
	}
	err = capped.With(r.Dir, siteHosts, r.Limits, func(volumes capped.Volumes) (err error) {
		r.Volumes = volumes
		result, err = isolatedSite.Run(r)
		return err
	})
	return result, err
}

func (r siteRun) measure() (result siteResult, err error) {
	app := newApplication(services, "topic-", nil)
	app.shared = r.Shared
	if r.StoppedTopics > 0 {
		app.topics, app.stopped = r.StoppedTopics, true
	}

	site, err := r.createSite()
	if err == nil {
		result.Version, err = r.start(site, app)
	}
	if err != nil {
		return result, fmt.Errorf("start: %w", err)
	}
	daemons, err := childProcesses(site.Hosts[0].Disk)
	if err != nil {
		return result, err
	}
	daemons.volumes = r.Volumes

	if r.Volumes != nil {
		result.Figures, err = r.cappedLoads(site, app, daemons)
	} else {
		result.Figures, err = r.uncappedLoads(app, daemons)
	}
	return result, err
}

// uncappedLoads returns the productionFigures.
func (r siteRun) uncappedLoads(app *application, daemons processes) ([]float64, error) {
	// The light load is first, so that it does not pay for the cleanup after saturation.
	light, err := daemons.measureLightLoad(app, lightWarmUp, lightDuration)
	if err != nil {
		return nil, fmt.Errorf("at %s: %w", lightLoad, err)
	}
	if n := len(light.publishLatencies); n < lightSamples {
		return nil, fmt.Errorf("at %s: %d publishes were acknowledged in %v, but the p99 requires %d", lightLoad, n, lightDuration, lightSamples)
	}

	if err := checkSyncedCopies(app, daemons); err != nil {
		return nil, err
	}
	saturated, err := r.saturate(app, daemons, saturatedWindows*r.Window)
	return slices.Concat(saturated.values(saturatedMetrics), light.values(lightMetrics)), err
}

// saturate measures app without a rate limit, and returns when all messages are delivered.
func (r siteRun) saturate(app *application, daemons processes, during time.Duration) (workloadResult, error) {
	app.rate = 0
	app.startPublishers()
	time.Sleep(2 * r.Window)
	result, err := daemons.measure(app, during)
	if err := errors.Join(err, r.profile(app.nsqds, "production"), app.finish()); err != nil {
		return result, fmt.Errorf("at saturation: %w", err)
	}
	return result, nil
}

// createSite creates the hosts. For nsqraft, it also starts the cluster.
func (r siteRun) createSite() (outage.Site, error) {
	scenario := outage.Scenario{NSQD: r.Server, NSQLookupd: r.NSQLookupd, NSQCtl: r.NSQCtl, Dir: r.Dir, Volumes: r.Volumes}
	if r.Product == ourProduct {
		return outage.StartSite(scenario)
	}
	return outage.EmptySite(scenario)
}

// start starts a peer's cluster, and creates the queues and consumers of app. It returns a peer's version.
func (r siteRun) start(site outage.Site, app *application) (version string, err error) {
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
	if app.stopped {
		return "", app.createChannels()
	}
	return "", app.subscribe()
}

// process prepares a command on h.
func (r siteRun) process(h outage.Host, name string, command ...string) *host.Process {
	name += "-" + h.Name
	return &host.Process{Name: name, Bin: "nsenter", Args: append([]string{"--net=" + h.Namespace}, command...), Log: filepath.Join(r.Dir, name+".log")}
}

// profile saves the profiles of the nsqds, if they were requested. prefix starts the names of the files.
func (r siteRun) profile(nsqds []*daemon, prefix string) error {
	if r.Profiles == "" {
		return nil
	}
	if err := os.MkdirAll(r.Profiles, 0o755); err != nil {
		return err
	}
	return each(len(nsqds), len(nsqds), func(i int) error {
		return saveProfiles(nsqds[i].http, filepath.Join(r.Profiles, fmt.Sprint(prefix, "-nsqd", i+1)))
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
