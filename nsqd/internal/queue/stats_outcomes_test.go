package queue

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	checks "nsqraft/internal/admin/health"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
)

// A producerKind publishes batch messages every period minutes, each deferred by delay.
type producerKind struct {
	name          string
	period, batch int
	delay         time.Duration
}

var producerKinds = []producerKind{{"steady", 1, 1, 0}, {"hourly", 60, 50, 0}, {"nightly", 24 * 60, 500, 0}, {"scheduled", 10, 10, 3 * time.Hour}}

// A consumerKind takes up to capacity messages a minute, and requeues each retries times before it finishes it.
type consumerKind struct {
	name     string
	capacity int
	retries  uint16
}

var consumerKinds = []consumerKind{{"prompt", 100, 0}, {"slow", 2, 0}, {"retrying", 100, 2}}

var policyKinds = map[string]policy.Policy{
	"no policy":     {},
	"dead letters":  {MaxAttempts: 4, DeadLetterTopic: "dead"},
	"expiry":        {MaxAge: policy.Duration(40 * time.Minute)},
	"drop-oldest":   {MaxDepth: 60, Overflow: policy.DropOldest},
	"intended loss": {MaxDepth: 20, Overflow: policy.DropOldest, LossLimit: 100},
}

// An outage is a fault of the consumers that lasts for some hours.
type outage string

const (
	noOutage    outage = ""
	crawling    outage = "one message in three minutes"
	failingSome outage = "30% always fail"
	failingAll  outage = "all fail"
)

// A job is an unfinished message in a service's ledger.
type job struct {
	number      int
	due         time.Time
	held, fails bool // it is in flight; a delivery has failed unexpectedly
}

// A departure is a message that has left a channel.
type departure struct {
	at               time.Time
	removed, harmful bool // harmful: the loss is neither rare nor intended
}

// A service is one topic with its producer, its consumer and a ledger of their outcomes. The ledger holds
// the expectations of the service's owner, and uses neither nsqd's measurements nor the health rules.
type service struct {
	l        *lab
	producer producerKind
	consumer consumerKind
	rule     policy.Policy
	promise  time.Duration // the delay that the owner accepts
	outage   outage
	from, to int // minutes of the outage

	target  *Channel
	co      *Consumer
	held    []Delivery
	current outage

	published  int
	jobs       []*job // in publish order
	departures []departure
	finished   int       // since the last harmful loss
	lost       time.Time // time of that loss
	suspicious time.Time // when the delay was last too long, or deliveries failed unexpectedly
}

func (s *service) String() string {
	return fmt.Sprintf("%s producer, %s consumer, policy %q, accepted delay %v, %q in minutes %d to %d",
		s.producer.name, s.consumer.name, clusterinfo.PolicySettings(&s.rule), s.promise, s.outage, s.from, s.to)
}

func (s *service) must(err error) {
	if err != nil {
		s.l.T.Fatalf("%v: %v", s, err)
	}
}

// step simulates one minute. The consumer needs that long for the messages that it holds.
func (s *service) step(minute int) {
	s.current = noOutage
	if s.from <= minute && minute < s.to {
		s.current = s.outage
	}
	if s.current != crawling || minute%3 == 0 {
		for _, m := range s.held {
			s.answer(m)
		}
		s.held = s.held[:0]
	}
	if minute%s.producer.period == 0 {
		bodies := make([][]byte, s.producer.batch)
		for i := range bodies {
			s.published++
			bodies[i], s.jobs = []byte(strconv.Itoa(s.published)), append(s.jobs, &job{number: s.published, due: time.Now().Add(s.producer.delay)})
		}
		s.must(s.target.topic.Publish(bodies, s.producer.delay))
	}
	capacity := s.consumer.capacity
	if s.current == crawling {
		capacity = 1
	}
	s.target.setReady(s.co, int64(capacity))
	for taken := -1; taken < len(s.held); {
		taken = len(s.held)
		s.held = append(s.held, s.target.take(s.co, nil)...)
	}
	s.target.setReady(s.co, 0)
	for _, m := range s.held {
		s.jobOf(m).held = true
	}
}

func (s *service) jobOf(m Delivery) *job {
	number, err := strconv.Atoi(string(m.Body))
	s.must(err)
	i, found := slices.BinarySearchFunc(s.jobs, number, func(j *job, number int) int { return j.number - number })
	if !found {
		s.l.T.Fatalf("%v: message %d was delivered after it had left the ledger", s, number)
	}
	return s.jobs[i]
}

func (s *service) answer(m Delivery) {
	j := s.jobOf(m)
	j.held = false
	rare := s.rule.MaxAttempts > 0 && j.number%50 == 0 // a bad message, which needs no attention
	fails := rare || s.current == failingAll || (s.current == failingSome && j.number%10 < 3)
	switch {
	case fails:
		j.fails = true
		s.must(s.target.requeue(s.co, m.ID, 10*time.Minute))
		if int(m.Attempts) == s.rule.MaxAttempts {
			// The manual's long loss window includes the good messages of a batch only for one delay limit.
			s.depart(j, true, rare && time.Since(j.due) <= s.promise)
		}
	case m.Attempts <= s.consumer.retries:
		s.must(s.target.requeue(s.co, m.ID, 5*time.Second))
	default:
		s.target.finish(s.co, []MessageID{m.ID}, func(_ MessageID, err error) { s.must(err) })
		s.depart(j, false, true)
	}
}

// lossResolution is the documented resolution of the loss windows.
const lossResolution = 3 * time.Minute

func (s *service) depart(j *job, removed, acceptable bool) {
	s.jobs = slices.DeleteFunc(s.jobs, func(other *job) bool { return other == j })
	s.departures = append(s.departures, departure{time.Now(), removed, !acceptable})
	// The rest of a batch that has just lost messages shows no recovery; see "Loss windows" in the manual.
	sameBatch := !j.due.Add(-s.producer.delay).After(s.lost) && time.Since(s.lost) < lossResolution
	if !removed && !sameBatch {
		s.finished++
	} else if removed && !acceptable {
		s.finished, s.lost = 0, time.Now()
	}
}

// settle records the messages that expiry or a size limit has removed, and the conditions that justify an alert.
func (s *service) settle() {
	s.target.mu.Lock()
	remaining := int(s.target.Ref().sizeLocked().messages) + s.target.flights.count
	s.target.mu.Unlock()
	if remaining < len(s.jobs) {
		present := make(map[string]bool)
		for _, m := range s.l.listed(s.target.topic.name, "c") {
			present[string(m.Body)] = true
		}
		for _, j := range slices.Clone(s.jobs) {
			if !j.held && !present[strconv.Itoa(j.number)] {
				s.depart(j, true, s.rule.LossLimit == 100)
			}
		}
	}
	// A retrying consumer cannot be told from a failing one before its first finish, or while it crawls.
	unproven := s.consumer.retries > 0 && (s.current == crawling || !slices.ContainsFunc(s.departures, func(d departure) bool { return !d.removed }))
	if unproven || s.delay() > s.promise || slices.ContainsFunc(s.jobs, func(j *job) bool { return j.fails }) {
		s.suspicious = time.Now()
	}
}

// delay returns how long the oldest job has been due.
func (s *service) delay() time.Duration {
	if len(s.jobs) == 0 {
		return 0
	}
	return max(0, time.Since(s.jobs[0].due))
}

// harm describes the problem that requires an alert, or returns "".
func (s *service) harm() string {
	if s.delay() > s.promise {
		return fmt.Sprintf("a message has been due for %v", s.delay())
	}
	mostlyRemoved := func(n int) bool {
		removed := 0
		for _, d := range s.departures[len(s.departures)-n:] {
			if d.harmful {
				removed++
			}
		}
		return 2*removed > n
	}
	n := len(s.departures)
	if n < 12 || time.Since(s.departures[n-12].at) > 24*time.Hour {
		return ""
	}
	within := func(d time.Duration) int {
		i, _ := slices.BinarySearchFunc(s.departures, s.departures[n-1].at.Add(-d), func(d departure, at time.Time) int { return d.at.Compare(at) })
		return max(12, n-i)
	}
	if mostlyRemoved(12) && mostlyRemoved(within(20*time.Minute)) && mostlyRemoved(within(90*time.Minute)) {
		return "most messages are removed"
	}
	return ""
}

// well reports whether an alarm would be false.
func (s *service) well() bool {
	return time.Since(s.suspicious) > 10*time.Minute && (s.lost.IsZero() || (time.Since(s.lost) > 30*time.Minute && s.finished >= 40))
}

// TestOutcomesMatchLedger runs generated services for two simulated days. Whenever a service's ledger
// shows harm, a single health check and /metrics must report its channel, and whenever the service is well,
// they must not. nsqd's delay must equal the ledger's.
func TestOutcomesMatchLedger(t *testing.T) {
	t.Parallel()
	change := func(o *options.Options) {
		o.MemQueueSize = 30 // small batches stay in memory, and large ones overflow to disk
		o.SyncEvery, o.SyncTimeout = math.MaxInt32, 1000*time.Hour
	}
	inLab(t, change, func(l *lab) { runServices(l, generateServices(l, seeded.Rand(l.T, 0, 1))) })
}

const simulatedMinutes = 52 * 60

// generateServices returns two services for each producer and consumer. The policies and outages rotate.
func generateServices(l *lab, r *rand.Rand) (services []*service) {
	var policies []policy.Policy
	names := []string{"no policy", "dead letters", "expiry", "drop-oldest", "intended loss"}
	outages := []outage{crawling, failingSome, noOutage, failingAll}
	firstPolicy, firstOutage := r.IntN(len(names)), r.IntN(len(outages))
	for _, producer := range producerKinds {
		for _, consumer := range slices.Concat(consumerKinds, consumerKinds) {
			i := len(services)
			s := &service{l: l, producer: producer, consumer: consumer, promise: time.Hour,
				rule: policyKinds[names[(firstPolicy+i)%len(names)]], outage: outages[(firstOutage+i)%len(outages)]}
			s.from = 20*60 + r.IntN(4*60) // the outage includes the second night
			s.to = s.from + 5*60 + r.IntN(3*60)
			topic := fmt.Sprint("t", i)
			if s.rule.MaxAge > 0 {
				s.rule.MaxAge += policy.Duration(producer.delay)
			}
			s.rule.Selector.Topic = topic
			if s.rule.Enforces() {
				policies = append(policies, s.rule)
			}
			if producer.name == "nightly" && consumer.name == "slow" {
				s.promise = 6 * time.Hour
				policies = append(policies, policy.Policy{Selector: policy.Selector{Topic: topic, Channel: "c"}, DelayLimit: policy.Duration(s.promise)})
			}
			s.target = queueOf(l.T, l.Broker, topic, "c").channel
			s.co = &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1)}
			s.must(s.target.subscribe(s.co, 0))
			services = append(services, s)
		}
	}
	queueOf(l.T, l.Broker, "dead", "kept")
	l.setPolicies(policies...)
	return services
}

func runServices(l *lab, services []*service) {
	l.checkDiskRarely()
	routes := l.Server.Routes()
	harmed, quiet := 0, 0
	for minute := range simulatedMinutes {
		for _, s := range services {
			s.step(minute)
		}
		time.Sleep(time.Second) // for the policies' timers
		synctest.Wait()
		for _, s := range services {
			s.settle()
		}
		if minute%7 == 0 {
			view, alarms := checkOnce(l.T, routes)
			var metrics string
			if minute%(7*9) == 0 {
				metrics = get(routes, "/metrics").Body.String()
			}
			if kinds := alarms["dead"]; kinds != nil {
				l.T.Fatalf("minute %d: the dead-letter topic has the problems %q", minute, kinds)
			}
			for _, s := range services {
				topic := s.target.topic.name
				c, kinds := view.Topic(topic).Channel("c"), alarms[topic]
				var wrong string
				switch harm := s.harm(); {
				case harm != "" && kinds == nil:
					wrong = "no alarm although " + harm
				case s.well() && kinds != nil:
					wrong = "a false alarm"
				case (c.Delay() - s.delay()).Abs() > time.Second:
					wrong = fmt.Sprintf("the delay is %v, want %v", c.Delay(), s.delay())
				case metrics != "" && !strings.Contains(metrics, fmt.Sprintf(`nsqd_channel_problem{channel="c",kind=%q,topic=%q}`, append(kinds, "none")[0], topic)):
					wrong = "/metrics disagrees"
				case harm != "":
					harmed++
				case s.well():
					quiet++
				}
				if wrong != "" {
					l.T.Fatalf("%v\nminute %d: %s\nalarms %q\n%+v", s, minute, wrong, kinds, c.Nodes[0].Stats.Progress)
				}
			}
		}
		time.Sleep(time.Minute - time.Second)
		synctest.Wait()
	}
	if total := len(services) * simulatedMinutes / 7; harmed < total/20 || quiet < total/2 {
		l.T.Errorf("of %d verdicts, the ledger requires %d alarms and forbids %d; the workloads decide too little", total, harmed, quiet)
	}
}

func get(routes http.Handler, target string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	routes.ServeHTTP(answer, httptest.NewRequest("GET", target, nil))
	return answer
}

// checkOnce applies a Checker without history to the JSON of /stats, as nsqctl status does. It returns the
// kinds of the problems that are worse than notes, by topic.
func checkOnce(t testing.TB, routes http.Handler) (*clusterinfo.View, map[string][]string) {
	stats := new(clusterinfo.NodeStats)
	if err := json.Unmarshal(get(routes, "/stats?format=json&include_clients=false&include_mem=false").Body.Bytes(), stats); err != nil {
		t.Fatal(err)
	}
	node := &clusterinfo.Node{Address: "nsqd:4151", State: clusterinfo.Up, Stats: stats, StatsAt: time.Now(), DiskFreeBytes: -1}
	view, alarms := clusterinfo.NewView(time.Now(), nil, []*clusterinfo.Node{node}), make(map[string][]string)
	for _, p := range new(checks.Checker).Check(view).Problems {
		if p.Severity != checks.Note {
			alarms[p.Topic] = append(alarms[p.Topic], string(p.Kind))
		}
	}
	return view, alarms
}
