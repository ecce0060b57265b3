package security

import (
	"context"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/server/access"
	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/presence"
)

// reviewInterval is the interval at which Run judges the registered nsqds, and the least time between two
// logged refusals. Refused tools and nsqds repeat their requests.
const reviewInterval = 5 * time.Second

// A Registry is the part of the Raft member that shows the cluster's own hosts.
type Registry interface {
	View() *fsm.View
	// Hosts returns the host names or IP addresses of the members.
	Hosts() []string
}

// TrustedHosts restricts the powers that upstream NSQ lacks to --allow-config-from-cidr, this host, the members'
// hosts and the hosts in replication records.
//
// A stranger cannot enter a record. It cannot post one, and no primary learns of it as a candidate, because an nsqd
// is judged by the source address of its registration instead of the address that it announces.
type TrustedHosts struct {
	hosts *access.Hosts
	log   hclog.Logger

	refused atomic.Pointer[[]cluster.RefusedNSQD]

	mu       sync.Mutex
	registry Registry        // nil until SetRegistry
	local    map[string]bool // the addresses of this host to which nsqds have connected
	logged   time.Time       // of the last logged refusal
}

// NewTrustedHosts adds the cluster's own hosts to hosts, which must not be in use yet.
func NewTrustedHosts(hosts *access.Hosts, log hclog.Logger) *TrustedHosts {
	t := &TrustedHosts{hosts: hosts, log: log, local: make(map[string]bool)}
	hosts.Cluster = t.clusterHosts
	return t
}

// SetRegistry makes the hosts of the members and of the replication records trusted.
func (t *TrustedHosts) SetRegistry(registry Registry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.registry = registry
}

// noteLocalAddress records the destination of conn as an address of this host. The packaged unit may not list
// the network interfaces. t may be nil.
func (t *TrustedHosts) noteLocalAddress(conn net.Conn) {
	if t == nil {
		return
	}
	if ip := access.IPOf(conn.LocalAddr().String()); ip.IsValid() && !ip.IsLoopback() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.local[ip.String()] = true
	}
}

func (t *TrustedHosts) clusterHosts() []string {
	t.mu.Lock()
	registry, hosts := t.registry, maps.Clone(t.local)
	t.mu.Unlock()
	if registry != nil {
		for _, host := range registry.Hosts() {
			hosts[host] = true
		}
		view := registry.View()
		for s := range view.ReplicaSets() {
			c := stored.Load(view, s.Primary.Id)
			for _, m := range append(c.Holders(), c.Primary) {
				hosts[presence.Host(m.Address)] = true
			}
		}
	}
	return slices.Collect(maps.Keys(hosts))
}

// restricts reports whether only trusted hosts may use route. A new route is restricted unless viewers may use it.
func restricts(route string) bool {
	switch route {
	case "GET /journal":
		return true
	case "POST /topic/create", "POST /topic/delete", "POST /topic/tombstone", "POST /channel/create", "POST /channel/delete":
		return false // upstream has them
	case "POST /policy/idle":
		return false // every nsqd must answer, and a false answer does no more than POST /channel/delete
	}
	upstreamDebug := strings.Contains(route, " /debug")
	return routeRoles.Required(route) > access.Viewer && !upstreamDebug
}

// admit returns an HTTP error if route is restricted and req does not come from a trusted host.
func (t *TrustedHosts) admit(req *http.Request, route string) error {
	if !restricts(route) {
		return nil
	}
	denial := t.hosts.CheckRequest(req)
	if denial == nil {
		return nil
	}

	t.mu.Lock()
	logs := time.Since(t.logged) >= reviewInterval
	if logs {
		t.logged = time.Now()
	}
	t.mu.Unlock()
	if logs {
		t.log.Warn("request denied: "+denial.Error(), "method", req.Method, "path", req.URL.Path)
	}

	if strings.HasSuffix(route, "pause") { // upstream's response, after which the tools pause each nsqd
		return denial.Response(http.StatusNotFound, "NOT_FOUND")
	}
	return denial.Response(http.StatusForbidden, "FORBIDDEN: "+denial.Error())
}

// A Candidate is a registered nsqd that may take part in message replication.
type Candidate struct {
	Info  *fsmpb.Producer // as a trusted host has described it
	State string
}

// Candidates divides the active nsqraft nsqds in v by whether they have registered from a trusted host. If t is nil,
// all have. ctx bounds the wait for DNS.
func (t *TrustedHosts) Candidates(ctx context.Context, v *fsm.View) (admitted []Candidate, refused []cluster.RefusedNSQD) {
	var producers []*fsm.Producer
	var sources []netip.Addr
	for p := range v.Producers() {
		if p.Active && presence.IsNsqraft(p.Info) {
			producers = append(producers, p)
			for _, info := range descriptions(v, p) {
				sources = append(sources, access.IPOf(info.RemoteAddress))
			}
		}
	}
	var strangers map[netip.Addr]bool
	if t != nil {
		strangers = t.hosts.Strangers(ctx, sources...)
	}

	trusted := func(info *fsmpb.Producer) bool { return !strangers[access.IPOf(info.RemoteAddress)] }
	for _, p := range producers {
		all := descriptions(v, p)
		if i := slices.IndexFunc(all, trusted); i >= 0 {
			admitted = append(admitted, Candidate{all[i], p.State})
		} else {
			refused = append(refused, cluster.RefusedNSQD{NSQD: presence.Address(p.Info), From: presence.Host(p.Info.RemoteAddress)})
		}
	}
	return admitted, refused
}

// descriptions returns how each session of p has described it, the newest first. A stranger can add a session to any
// nsqd by announcing its address.
func descriptions(v *fsm.View, p *fsm.Producer) []*fsmpb.Producer {
	all := []*fsmpb.Producer{p.Info}
	for _, id := range p.Sessions() {
		if s := v.Session(id); !s.Inactive {
			all = append(all, s.Info)
		}
	}
	return all
}

// Run keeps the result of Refused current until ctx ends. It must follow SetRegistry. It also keeps the
// addresses of the cluster's host names known, so that a failover works during an outage of DNS.
func (t *TrustedHosts) Run(ctx context.Context) {
	var earlier map[cluster.RefusedNSQD]bool
	for ctxtime.Sleep(ctx, cadence.Until(reviewInterval)) {
		_, refused := t.Candidates(ctx, t.registry.View())

		// One refusal can rest on a cached DNS response from before the nsqd's host had its address.
		var confirmed []cluster.RefusedNSQD
		current := make(map[cluster.RefusedNSQD]bool)
		for _, nsqd := range refused {
			current[nsqd] = true
			if earlier[nsqd] {
				confirmed = append(confirmed, nsqd)
			}
		}
		earlier = current
		t.refused.Store(new(confirmed[:min(len(confirmed), cluster.MaxListedNSQDs)]))
	}
}

// Refused returns the first nsqds that the last two reviews have excluded from message replication. It never waits
// for DNS. t may be nil.
func (t *TrustedHosts) Refused() []cluster.RefusedNSQD {
	if t == nil || t.refused.Load() == nil {
		return nil
	}
	return *t.refused.Load()
}
