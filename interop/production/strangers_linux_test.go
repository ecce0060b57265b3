package production

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// A routeClasses divides the routes of a daemon without credentials. Each class is a list of "METHOD PATH".
type routeClasses struct {
	port       string
	table      string // the file with the daemon's routeRoles, which its unit tests compare with its router
	open       string // to every host
	restricted string // to trusted hosts
}

var classifiedRoutes = map[string]routeClasses{
	"nsqlookupd": {port: "4161", table: "../lookupd/internal/security/access.go",
		open: `GET /ping GET /livez GET /readyz GET /info GET /metrics GET /access GET /cluster GET /notices GET /policies
			GET /lookup GET /topics GET /channels GET /nodes GET /unregistered GET /subscription GET /replication GET /replication/nodes
			POST /topic/create POST /topic/delete POST /topic/tombstone POST /channel/create POST /channel/delete POST /policy/idle
			GET /debug GET /debug/pprof GET /debug/pprof/block GET /debug/pprof/cmdline GET /debug/pprof/goroutine GET /debug/pprof/heap
			GET /debug/pprof/profile GET /debug/pprof/symbol POST /debug/pprof/symbol GET /debug/pprof/threadcreate`,
		restricted: `GET /journal POST /journal POST /notices POST /notices/withdraw POST /policy/set POST /policy/delete POST /replication
			POST /topic/pause POST /topic/unpause POST /channel/pause POST /channel/unpause
			GET /cluster/backup GET /cluster/dependents POST /cluster/add POST /cluster/recover POST /cluster/remove
			POST /cluster/restore POST /cluster/snapshot POST /cluster/transfer`},
	"nsqd": {port: "4151", table: "../nsqd/internal/httpapi/access.go",
		open: `GET /ping GET /livez GET /readyz GET /info GET /metrics GET /access GET /stats GET /policies GET /copies GET /config/{opt}
			POST /pub POST /mpub POST /topic/create POST /topic/delete POST /topic/empty POST /topic/pause POST /topic/unpause
			POST /channel/create POST /channel/delete POST /channel/empty POST /channel/pause POST /channel/unpause
			POST /debug/freememory PUT /debug/setblockrate GET /debug/pprof/ GET /debug/pprof/allocs GET /debug/pprof/block
			GET /debug/pprof/cmdline GET /debug/pprof/goroutine GET /debug/pprof/heap GET /debug/pprof/mutex GET /debug/pprof/profile
			GET /debug/pprof/symbol POST /debug/pprof/symbol GET /debug/pprof/threadcreate GET /debug/pprof/trace`,
		restricted: `PUT /config/{opt} GET /messages POST /messages/delete POST /messages/hurry POST /messages/move POST /messages/redrive
			GET /dead-letters GET /dead-letters/counts POST /dead-letters/delete POST /dead-letters/redrive
			POST /copies/take POST /copies/remove POST /copies/delete POST /copies/empty`},
	"nsqadmin": {port: "4171", table: "../nsqadmin/access.go",
		open: `GET /ping GET /livez GET /readyz GET /metrics GET /render GET /api/access GET /api/activity GET /api/cluster GET /api/counter
			GET /api/events GET /api/graphite GET /api/history GET /api/nodes GET /api/nodes/{node} GET /api/overview GET /api/policies
			GET /api/topics GET /api/topics/{topic} GET /api/topics/{topic}/{channel} DELETE /api/nodes/{node}
			POST /api/topics POST /api/topics/{topic} POST /api/topics/{topic}/{channel}
			DELETE /api/topics/{topic} DELETE /api/topics/{topic}/{channel}
			GET / GET /activity GET /channels GET /cluster GET /counter GET /favicon.ico GET /find GET /lookup GET /nodes GET /nodes/{node}
			GET /policies GET /static/{file} GET /topics GET /topics/{topic} GET /topics/{topic}/{channel}
			POST /theme POST /lookup POST /topics POST /topics/{topic} POST /topics/{topic}/{channel}`,
		restricted: `GET /config/{opt} PUT /config/{opt} GET /api/topics/{topic}/peek POST /api/cluster POST /api/nodes/{node}
			GET /config GET /dead-letters GET /known GET /waiting
			POST /cluster POST /dead-letters POST /known POST /nodes/{node} POST /policies POST /waiting`},
}

const (
	hostsFlag = "--allow-config-from-cidr"
	// ownAddress is the address of the test process, which is a stranger to all machines.
	ownAddress = "10.0.0.254"
)

// TestStrangers runs the packaged daemons without credentials. The machine nsq4 and the test process are strangers.
func TestStrangers(t *testing.T) {
	isolated(t, func(s *site) {
		s.startUnauthenticated()
		first := s.machines["nsq1"]
		first.run("nsqctl channel create orders billing")
		first.await("nsqctl nsqd replication", `(?s)(in sync.*){3}`)
		first.run("curl -sfd secret http://127.0.0.1:4151/pub?topic=orders")
		first.spawn("nsqadmin", "nsqadmin"+lookupdFlag) // it reaches this host's daemons from loopback
		first.await(request("GET", "/waiting?topic=orders&channel=billing", ""), "secret")

		for daemon, classes := range classifiedRoutes {
			walkRoutes(s, daemon, classes)
		}
		strangersChangeNothing(s)
		upstreamProgramsWork(s)
		strangerIsNoReplica(s)
	})
}

// routesIn returns the routes in text, with the pattern's first two groups as the method and the path.
func routesIn(pattern, text string) (routes []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		routes = append(routes, match[1]+" "+match[2])
	}
	return routes
}

// walkRoutes requests each route of the daemon on nsq1 as a stranger. It also requests each restricted route from
// loopback, in the ways of a proxy and of a web page.
func walkRoutes(s *site, daemon string, classes routeClasses) {
	const listed = `(\w+) (/\S*)`
	open, restricted := routesIn(listed, classes.open), routesIn(listed, classes.restricted)
	constants := strings.NewReplacer(`"GET " + wire.SubscriptionPath`, `"GET /subscription"`, "\tputConfigRoute:", "\t\"PUT /config/{opt}\":")
	_, table, _ := strings.Cut(constants.Replace(s.read(classes.table)), "var routeRoles = ")
	table, _, _ = strings.Cut(table, "\n}\n")
	served := routesIn(`(?m)^\t"(\w+) (/[^"]*)":`, table)
	if rows := len(regexp.MustCompile(`(?m)^\t[^/\s]`).FindAllString(table, -1)); rows != len(served) {
		s.t.Errorf("%s: the test reads only %d of the %d routes in %s", daemon, len(served), rows, classes.table)
	}
	for _, route := range slices.Concat(open, restricted) {
		if !slices.Contains(served, route) {
			s.t.Errorf("%s has no route %s", daemon, route)
		}
	}

	arguments := strings.NewReplacer("{opt}", "log_level", "{topic}", "none", "{channel}", "none", "{node}", "none:1", "{file}", "app.css")
	for _, route := range served {
		method, path, _ := strings.Cut(arguments.Replace(route), " ")
		target := ":" + classes.port + path + "?seconds=1"
		status, reason := strangerRequest(s, method, "http://nsq1.example.com"+target)
		switch {
		case slices.Contains(open, route):
			if status == http.StatusForbidden || strings.Contains(reason, hostsFlag) {
				s.t.Errorf("%s refuses a stranger's %s: %d %s", daemon, route, status, reason)
			}
		case slices.Contains(restricted, route):
			want := http.StatusForbidden
			if strings.HasSuffix(route, "pause") {
				want = http.StatusNotFound
			}
			if status != want || !strings.Contains(reason, hostsFlag) || !strings.Contains(reason, ownAddress) {
				s.t.Errorf("%s answers a stranger's %s with %d %q, want %d with the flag and the address", daemon, route, status, reason, want)
			}
			if daemon == "nsqadmin" && strings.HasSuffix(route, "/config/{opt}") {
				continue // upstream's route, for which only the address counts
			}
			for _, header := range []string{"Host: page.example", "Origin: http://page.example", "X-Forwarded-For: " + ownAddress} {
				explanation := hostsFlag
				if daemon == "nsqadmin" && strings.HasPrefix(header, "Origin") { // its CSRF protection may answer first
					explanation = "(?i:origin)"
				}
				command := fmt.Sprintf("curl -si -X %s -H '%s' 'http://127.0.0.1%s'", method, header, target)
				s.machines["nsq1"].expect(true, []expectation{{command, fmt.Sprintf(`(?s)^HTTP/1.1 %d .*%s`, want, explanation)}})
			}
		default:
			s.t.Errorf("%s: classify the route %s in classifiedRoutes; restrict it if upstream NSQ lacks its power", daemon, route)
		}
	}
}

// strangerRequest sends a request from the test process. It returns the status, and the reason for a refusal.
func strangerRequest(s *site, method, url string) (status int, reason string) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, url, nil)
	must(s.t, err)
	resp, err := (&http.Client{Timeout: limit}).Do(req)
	must(s.t, err)
	defer resp.Body.Close()
	return resp.StatusCode, resp.Header.Get("X-Nsq-Reason")
}

// spawn runs a program on m until the test ends.
func (m *machine) spawn(name, command string) *host.Process {
	p := &host.Process{Name: name + " on " + m.holder.Name, Bin: "nsenter", Log: m.root + "/" + name + ".log", Args: m.enter("exec " + command)}
	m.services[name] = p
	must(m.t, p.Start())
	return p
}

const lookupdFlag = " --lookupd-http-address=nsq1.example.com:4161 "

// strangersChangeNothing sends complete requests, which a trusted host could send too.
func strangersChangeNothing(s *site) {
	first, stranger := s.machines["nsq1"], s.machines["nsq4"]
	const refusal = `10\.0\.0\.4 .*` + hostsFlag
	stranger.expect(false, []expectation{
		{`curl -s --fail-with-body -d '{"topic":"orders","max_age":"1s"}' http://nsq1.example.com:4161/policy/set`, refusal},
		{"curl -s --fail-with-body 'http://nsq1.example.com:4171/waiting?topic=orders&channel=billing'", refusal},
		{`curl -s --fail-with-body -d '{"action":"drain"}' http://nsq1.example.com:4171/api/nodes/nsq1.example.com:4151`, refusal},
		{"nsqctl" + lookupdFlag + "policy set orders --max-age=1s --yes", refusal},
		{"nsqctl" + lookupdFlag + "cluster remove n3 --yes", refusal},
		{"nsqctl" + lookupdFlag + "audit ls", refusal},
	})
	stranger.expect(true, []expectation{{"nsqctl" + lookupdFlag + "topic ls", "orders"}})
	first.expect(true, []expectation{
		{"curl -sf http://nsq2.example.com:4161/journal", ""}, // a member's host is trusted by the other members
		{"curl -sf http://127.0.0.1:4161/policies | grep -c orders || true", "^0\n$"},
		{"nsqctl message ls orders billing", "secret"},
		{"nsqctl cluster wait --members=3", ""},
	})
}

// upstreamProgramsWork runs upstream's nsqd, nsqadmin and clients on the stranger's host.
func upstreamProgramsWork(s *site) {
	first, stranger := s.machines["nsq1"], s.machines["nsq4"]
	s.shell(`cp -r "` + harness.UpstreamBin("") + `" "$SITE/upstream"`)
	nsqd := stranger.spawn("upstream-nsqd", "$SITE/upstream/nsqd --broadcast-address=nsq4.example.com --lookupd-tcp-address=nsq1.example.com:4160")
	defer nsqd.Kill()
	defer stranger.spawn("upstream-nsqadmin", "$SITE/upstream/nsqadmin"+lookupdFlag).Kill()

	stranger.await("curl -sd one http://127.0.0.1:4151/pub?topic=logs", "^OK$")
	stranger.run("echo two | $SITE/upstream/to_nsq --topic=logs --nsqd-tcp-address=nsq1.example.com:4150")
	stranger.await(request("GET", "/api/topics/logs", ""), `(?s)nsq1.*nsq4|nsq4.*nsq1`)
	stranger.expect(true, []expectation{
		{"$SITE/upstream/nsq_tail -n 2 --topic=logs --channel=c" + lookupdFlag + "2>/dev/null | sort", "^one\ntwo\n$"},
		{request("POST", "/api/topics/logs", `{"action":"pause"}`), ""},
	})
	const paused = "curl -s 'http://127.0.0.1:4151/stats?format=json&topic=logs' | grep -c '\"paused\":true' || true"
	first.expect(true, []expectation{{paused, "^1\n$"}})
	stranger.run("nsqctl" + lookupdFlag + "topic unpause logs")
	first.expect(true, []expectation{{paused, "^0\n$"}})
	stranger.run(request("DELETE", "/api/topics/logs", ""))
	nsqd.Signal(syscall.SIGTERM) // an nsqd that is killed would be reported
	nsqd.Wait(limit)             // the deferred Kill ends it otherwise
}

// strangerIsNoReplica registers nsqds from the stranger's host, and then follows the advice of nsqctl status.
func strangerIsNoReplica(s *site) {
	first, stranger := s.machines["nsq1"], s.machines["nsq4"]
	start := func(name, flags string) {
		stranger.run("mkdir " + name)
		stranger.spawn(name, "nsqd --data-path="+name+" --lookupd-tcp-address=nsq{1,2,3}.example.com:4160 --failure-domain=host4 "+flags)
	}
	start("own", "--broadcast-address=nsq4.example.com --topology-region=far --copies=2")
	start("forged", "--broadcast-address=nsq2.example.com --tcp-address=:4250 --http-address=:4251")
	first.await("curl -s http://127.0.0.1:4161/cluster", `"refused_nsqds":\[{"nsqd":"nsq2.example.com:4251","from":"10.0.0.4"},{"nsqd":"nsq4`)
	first.await("nsqctl status", `(?s)nsq4.example.com:4151\s+is\s+excluded.*10\.0\.0\.4.*`+hostsFlag)
	for _, member := range []string{"nsq1", "nsq2", "nsq3"} {
		out := first.run("curl -sf http://" + member + ".example.com:4161/replication/nodes")
		if strings.Count(out, `"id"`) != 3 || strings.Contains(out, "host4") {
			s.t.Errorf("%s offers other replicas than the three trusted nsqds: %s", member, out)
		}
	}
	s.machines["nsq4"].services["forged"].Kill()

	// Without another nsqd, the primary would accept any replica.
	for _, name := range []string{"nsq2", "nsq3"} {
		s.machines[name].run("systemctl stop nsqd")
	}
	first.await("curl -s http://127.0.0.1:4151/copies", `nsqlookupd excludes the nsqds at 10\.0\.0\.4.*`+hostsFlag)
	const kept = "curl -s http://127.0.0.1:4151/copies | grep -c 'owner\":\"nsq1' || true"
	stranger.expect(true, []expectation{{kept, "^0\n$"}})

	for _, name := range []string{"nsq1", "nsq2", "nsq3"} {
		s.machines[name].appendTo("/etc/default/nsqlookupd", "NSQLOOKUPD_ALLOW_CONFIG_FROM_CIDR=nsq4.example.com\n")
		s.machines[name].run("systemctl restart nsqlookupd")
		first.run("nsqctl cluster wait --members=3")
	}
	stranger.await(kept, "^1\n$")
	first.await("nsqctl nsqd replication", `nsq1\S+ .*in sync`)
}
