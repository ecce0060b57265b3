package conformance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestTailOutputMatchesUpstream also checks that nsq_tail finishes every message that it prints.
func TestTailOutputMatchesUpstream(t *testing.T) {
	t.Parallel()
	bodies := []string{"one", "two\nlines", "tab\tand \x00 byte", "\xff\xfe", strings.Repeat("long ", 10000)}
	eachBackend(t, func(t *testing.T, w backend) {
		d := w.nsqd(t)
		d.CreateTopic("orders")
		variants := map[string][]string{"plain": nil, "topic": {"--print-topic"}, "few": {"--max-in-flight=1"}}
		for name := range variants {
			for _, which := range []string{"stock", "ours"} {
				d.CreateChannel("orders", name+"-"+which)
			}
		}
		d.CreateChannel("orders", "json")
		for _, body := range bodies {
			d.Publish("orders", body)
		}
		harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(w.http, "orders", d.HTTP))
		for name, args := range variants {
			out := make(map[string]string)
			for _, which := range []string{"stock", "ours"} {
				all := append(slices.Clone(args), harness.RepeatFlag("--lookupd-http-address", w.http)...)
				u := harness.StartTool(t, which, "nsq_tail", nil, append(all, "--topic=orders", "--channel="+name+"-"+which, fmt.Sprint("-n=", len(bodies)))...)
				u.WantExit(0)
				out[which] = u.Stdout()
			}
			if out["ours"] != out["stock"] || !strings.Contains(out["ours"], "two\nlines") {
				t.Errorf("%s: nsqraft printed\n%.300q\nupstream printed\n%.300q", name, out["ours"], out["stock"])
			}
			harness.Eventually(t, harness.PropagationTimeout, "all messages are finished", d.Empty("orders", name+"-ours", len(bodies)))
		}

		u := harness.StartTool(t, "ours", "nsq_tail", nil, "--nsqd-tcp-address="+d.TCP, "--topic=orders", "--channel=json", "--json", fmt.Sprint("-n=", len(bodies)))
		u.WantExit(0)
		var got []string
		for line := range strings.Lines(u.Stdout()) {
			var m struct {
				Topic, NSQD, Body string
				Base64            []byte `json:"body_base64"`
				Attempts          int
				Timestamp         int64
			}
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			if m.Topic != "orders" || m.NSQD != d.TCP || m.Attempts != 1 || time.Since(time.Unix(0, m.Timestamp)).Abs() > time.Hour {
				t.Errorf("unexpected topic, nsqd, attempts or timestamp in %.200s", line)
			}
			got = append(got, cmp.Or(m.Body, string(m.Base64)))
		}
		if !slices.Equal(got, bodies) {
			t.Errorf("bodies %.100q, want %.100q", got, bodies)
		}
	})
}

// TestTailExitsGracefully checks the exit status after SIGINT and SIGTERM, and after the reader of
// its output closes the pipe.
func TestTailExitsGracefully(t *testing.T) {
	t.Parallel()
	eachBackend(t, func(t *testing.T, w backend) {
		d := w.nsqd(t)
		d.CreateTopic("orders")
		for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
			u := harness.StartTool(t, "ours", "nsq_tail", nil, "--nsqd-tcp-address="+d.TCP, "--topic=orders", "--channel=c")
			harness.Eventually(t, harness.ToolTimeout, "nsq_tail connects", d.Channel("orders", "c", "connected to one client", func(c harness.ChannelState) bool { return c.Clients == 1 }))
			u.MustSignal(sig)
			u.WantExit(0)
			// Otherwise, the next process could receive its signal while it starts.
			harness.Eventually(t, harness.ToolTimeout, "nsq_tail disconnects", d.Channel("orders", "c", "without clients", func(c harness.ChannelState) bool { return c.Clients == 0 }))
		}
		r, pipe, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		u := harness.NewProcess(t, "nsq_tail into a pipe", harness.NSQRaftBin("nsq_tail"), "--nsqd-tcp-address="+d.TCP, "--topic=orders", "--channel=c")
		u.Out = pipe
		u.MustStart()
		pipe.Close()
		d.Publish("orders", "read")
		if _, err := r.Read(make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
		syscall.ForkLock.RLock() // another test's child would keep the pipe open until its exec
		r.Close()
		syscall.ForkLock.RUnlock()
		d.Publish("orders", "not read")
		u.WantExit(0)
		harness.Eventually(t, harness.PropagationTimeout, "the unread message is requeued", d.Channel("orders", "c", "at depth 1", func(c harness.ChannelState) bool { return c.Depth == 1 }))
	})
}

// TestToNSQPublishesMatchUpstream allows one difference: nsqraft keeps the last byte of an
// unterminated record.
func TestToNSQPublishesMatchUpstream(t *testing.T) {
	t.Parallel()
	eachBackend(t, func(t *testing.T, w backend) {
		a, b := w.nsqd(t), w.nsqd(t)
		for i, tt := range []struct {
			input             string
			args              []string
			upstream, nsqraft []string
		}{
			{"x\n\ny\r\nz z\n", nil, []string{"x", "y\r", "z z"}, nil},
			{"x,y\n,", []string{"--delimiter=,"}, []string{"x", "y\n"}, nil},
			{"one,two,three\n", []string{"--delimiter=,"}, []string{"one", "two", "three"}, nil},
			{"1\n2\n", []string{"--producer-opt=snappy,true"}, []string{"1", "2"}, nil},
			{"1\n2\n", []string{"--producer-opt=deflate,true"}, []string{"1", "2"}, nil},
			{"hello\nworld", nil, []string{"hello", "worl"}, []string{"hello", "world"}},
			{"1\n2\n3\n", []string{"--rate=1000"}, []string{"1", "2", "3"}, nil},
			{"", nil, nil, nil},
		} {
			for _, which := range []string{"stock", "ours"} {
				topic := fmt.Sprintf("%s-%d", which, i)
				for _, d := range []*harness.NSQD{a, b} {
					d.CreateTopic(topic)
					d.CreateChannel(topic, "sink")
				}
				args := append(slices.Clone(tt.args), "--topic="+topic, "--nsqd-tcp-address="+a.TCP, "--nsqd-tcp-address="+b.TCP)
				u := harness.StartTool(t, which, "to_nsq", strings.NewReader(tt.input), args...)
				u.WantExit(0)
				if out := u.Stdout(); out != "" {
					t.Errorf("%s with %q printed %q", u.Name, tt.input, out)
				}
				want := tt.upstream
				if which == "ours" && tt.nsqraft != nil {
					want = tt.nsqraft
				}
				for _, d := range []*harness.NSQD{a, b} {
					// Compare the joined text, because a message may contain line breaks.
					got := strings.Join(d.Take(topic, "sink", len(want)), "\n")
					if got != strings.Join(want, "\n") {
						t.Errorf("%s with %q published %q, want %q", u.Name, tt.input, got, want)
					}
				}
			}
		}

		// With nsqlookupds, to_nsq selects the nsqd that has the topic, and another one if that
		// fails.
		a.CreateTopic("found")
		a.CreateChannel("found", "sink")
		harness.Eventually(t, harness.PropagationTimeout, "the first nsqd is listed", harness.Listed(w.http, "found", a.HTTP))
		b.CreateTopic("other")
		harness.Eventually(t, harness.PropagationTimeout, "the second nsqd is listed", harness.Listed(w.http, "other", b.HTTP))
		r, stdin := io.Pipe()
		u := harness.StartTool(t, "ours", "to_nsq", r, append(harness.RepeatFlag("--lookupd-http-address", append([]string{harness.FreeAddr(t)}, w.http...)), "--topic=found")...)
		fmt.Fprintln(stdin, "first")
		harness.Eventually(t, harness.ToolTimeout, "first record", a.Channel("found", "sink", "at depth 1", func(c harness.ChannelState) bool { return c.Depth == 1 }))
		a.Kill()
		fmt.Fprintln(stdin, "second")
		harness.Eventually(t, harness.ToolTimeout, "second record", func() error {
			var stats struct {
				Topics []struct {
					Messages int `json:"message_count"`
				} `json:"topics"`
			}
			if err := harness.Get(b.HTTP, "/stats?format=json&topic=found", &stats); err != nil {
				return err
			}
			if len(stats.Topics) != 1 || stats.Topics[0].Messages != 1 {
				return fmt.Errorf("the other nsqd has %+v", stats)
			}
			return nil
		})
		stdin.Close()
		u.WantExit(0)
	})
}

// TestStatOutputMatchesUpstream compares the output of nsq_stat for idle channels.
func TestStatOutputMatchesUpstream(t *testing.T) {
	t.Parallel()
	eachBackend(t, func(t *testing.T, w backend) {
		a, b := w.nsqd(t), w.nsqd(t)
		for i, d := range []*harness.NSQD{a, b} {
			d.CreateTopic("orders")
			d.CreateChannel("orders", "c")
			for range i + 2 {
				d.Publish("orders", "m")
			}
		}
		harness.Eventually(t, harness.PropagationTimeout, "both nsqds are listed", harness.Listed(w.http, "orders", a.HTTP, b.HTTP))
		for _, source := range [][]string{
			harness.RepeatFlag("--lookupd-http-address", w.http),
			harness.RepeatFlag("--nsqd-http-address", []string{a.HTTP, b.HTTP}),
		} {
			args := append(source, "--topic=orders", "--channel=c", "--interval=20ms", "--count=26")
			out := make(map[string]string)
			for _, which := range []string{"stock", "ours"} {
				u := harness.StartTool(t, which, "nsq_stat", nil, args...)
				u.WantExit(0)
				out[which] = u.Stdout()
			}
			if out["ours"] != out["stock"] || strings.Count(out["ours"], "\n") != 26+2*2 {
				t.Errorf("%v: nsqraft printed\n%s\nupstream printed\n%s", args, out["ours"], out["stock"])
			}
		}

		// Unlike upstream, nsqraft can total all channels, and tolerates an nsqlookupd that is
		// down.
		some := append(harness.RepeatFlag("--lookupd-http-address", append([]string{harness.FreeAddr(t)}, w.http...)), "--interval=50ms", "--count=1", "--json")
		u := harness.StartTool(t, "ours", "nsq_stat", nil, some...)
		u.WantExit(0)
		var row struct {
			Messages int `json:"message_count"`
			Depth    int `json:"depth"`
			Nodes    int `json:"nodes"`
		}
		if err := json.Unmarshal([]byte(u.Stdout()), &row); err != nil || row.Messages != 5 || row.Depth != 5 || row.Nodes != 2 {
			t.Errorf("the total of all channels is %s (%v), want 5 messages on 2 nsqds", u.Stdout(), err)
		}
		for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
			u := harness.StartTool(t, "ours", "nsq_stat", nil, "--nsqd-http-address="+a.HTTP, "--interval=1h")
			harness.Eventually(t, harness.ToolTimeout, "header", func() error { return wantPrefix(u.Stdout(), "------rate------+") })
			u.MustSignal(sig)
			u.WantExit(0)
		}
	})
}

func wantPrefix(s, prefix string) error {
	if !strings.HasPrefix(s, prefix) {
		return fmt.Errorf("%q does not begin with %q", s, prefix)
	}
	return nil
}

// TestNSQToNSQForwardingMatchesUpstream compares the messages that reach the destination.
func TestNSQToNSQForwardingMatchesUpstream(t *testing.T) {
	t.Parallel()
	bodies := []string{`{"kind":"a","n":1,"x":"<y>"}`, `{"kind":"b","n":2.5}`, `{"n":1}`, `{"kind":"a","deep":{"k":[1,null]}}`, `no JSON`, `{"kind":1}`}
	eachBackend(t, func(t *testing.T, w backend) {
		from, to := w.nsqd(t), w.nsqd(t)
		from.CreateTopic("orders")
		variants := [][]string{
			nil,
			{"--require-json-field=n"},
			{"--require-json-field=kind", "--whitelist-json-field=n", "--whitelist-json-field=deep", "--whitelist-json-field=x"},
			{"--mode=round-robin"},
			{"--mode=epsilon-greedy"},
		}
		for i := range variants {
			for _, which := range []string{"stock", "ours"} {
				from.CreateChannel("orders", fmt.Sprintf("%s-%d", which, i))
				topic := fmt.Sprintf("%s-%d", which, i)
				to.CreateTopic(topic)
				to.CreateChannel(topic, "sink")
			}
		}
		for _, body := range bodies {
			from.Publish("orders", body)
		}
		harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(w.http, "orders", from.HTTP))
		for i, args := range variants {
			var out [][]string
			for _, which := range []string{"stock", "ours"} {
				name := fmt.Sprintf("%s-%d", which, i)
				all := append(slices.Clone(args), harness.RepeatFlag("--lookupd-http-address", w.http)...)
				u := harness.StartTool(t, which, "nsq_to_nsq", nil, append(all, "--topic=orders", "--channel="+name, "--destination-topic="+name, "--destination-nsqd-tcp-address="+to.TCP)...)
				harness.Eventually(t, harness.ToolTimeout, u.Name, from.Empty("orders", name, len(bodies)))
				u.MustStop()
				var got harness.ChannelState
				if err := to.Channel(name, "sink", "", func(c harness.ChannelState) bool { got = c; return true })(); err != nil {
					t.Fatal(err)
				}
				out = append(out, to.Take(name, "sink", got.Depth))
			}
			if !slices.Equal(out[0], out[1]) || len(out[1]) == 0 {
				t.Errorf("%v: nsqraft forwarded\n%q\nupstream forwarded\n%q", args, out[1], out[0])
			}
		}
	})
}

// TestNSQToHTTPRequestsMatchUpstream compares the requests that the endpoint receives.
func TestNSQToHTTPRequestsMatchUpstream(t *testing.T) {
	t.Parallel()
	bodies := []string{"one", "two & three=4\n", "\xff\x00", "päth/../%s"}
	eachBackend(t, func(t *testing.T, w backend) {
		d := w.nsqd(t)
		d.CreateTopic("orders")
		var mu sync.Mutex
		asked := make(map[string][]string) // by path
		site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			mu.Lock()
			defer mu.Unlock()
			agent := regexp.MustCompile(`\+.*`).ReplaceAllString(r.UserAgent(), "") // removes nsqraft's version suffix
			asked[r.URL.Path] = append(asked[r.URL.Path], fmt.Sprintf("%s ?%s %q %s %s %s", r.Method, r.URL.RawQuery, body, r.Header.Get("Content-Type"), r.Header.Get("X-Key"), agent))
		}))
		defer site.Close()
		variants := [][]string{
			{"--post=%s"},
			{"--post=%s", "--content-type=text/plain", "--header=X-Key: some value", "--mode=round-robin"},
			{"--get=%s?m=%%s", "--header=X-Key:v"},
			{"--get=%s?m=%%s&n=1", "--n=1", "--max-in-flight=2", "--mode=epsilon-greedy"},
		}
		for i := range variants {
			d.CreateChannel("orders", fmt.Sprint("stock-", i))
			d.CreateChannel("orders", fmt.Sprint("ours-", i))
		}
		for _, body := range bodies {
			d.Publish("orders", body)
		}
		for i, args := range variants {
			for _, which := range []string{"stock", "ours"} {
				name := fmt.Sprintf("%s-%d", which, i)
				args := slices.Clone(args)
				args[0] = fmt.Sprintf(args[0], site.URL+"/"+name)
				u := harness.StartTool(t, which, "nsq_to_http", nil, append(args, "--topic=orders", "--channel="+name, "--nsqd-tcp-address="+d.TCP)...)
				harness.Eventually(t, harness.ToolTimeout, u.Name, d.Empty("orders", name, len(bodies)))
				u.MustSignal(syscall.SIGINT)
				u.WantExit(0)
			}
			mu.Lock()
			upstream, nsqraft := asked[fmt.Sprint("/stock-", i)], asked[fmt.Sprint("/ours-", i)]
			slices.Sort(upstream)
			slices.Sort(nsqraft)
			if !slices.Equal(upstream, nsqraft) || len(nsqraft) != len(bodies) {
				t.Errorf("%v: nsqraft sent\n%q\nupstream sent\n%q", args, nsqraft, upstream)
			}
			mu.Unlock()
		}
	})
}

// TestTailDiscoversNewNSQDs runs nsq_tail with one unreachable nsqlookupd. It uses blocking queries
// with a cluster, and polls an upstream nsqlookupd.
func TestTailDiscoversNewNSQDs(t *testing.T) {
	t.Parallel()
	eachBackend(t, func(t *testing.T, w backend) {
		args := append(harness.RepeatFlag("--lookupd-http-address", append([]string{harness.FreeAddr(t)}, w.http...)), "--topic=orders", "--channel=c")
		if w.which == "stock" {
			args = append(args, "--consumer-opt=lookupd_poll_interval,200ms")
		}
		u := harness.StartTool(t, "ours", "nsq_tail", nil, args...)
		want := ""
		for i := range 3 {
			d := w.nsqd(t)
			d.CreateTopic("orders")
			begun := time.Now()
			harness.Eventually(t, harness.ToolTimeout, "nsq_tail connects to the new nsqd", d.Channel("orders", "c", "connected to one client", func(c harness.ChannelState) bool { return c.Clients == 1 }))
			t.Logf("nsqd %d was connected %v after its topic had been created", i+1, time.Since(begun).Round(time.Millisecond))
			d.Publish("orders", fmt.Sprint(i))
			want += fmt.Sprintln(i)
			harness.Eventually(t, harness.ToolTimeout, "nsq_tail prints the message", u.Prints(want))
		}
		u.MustStop()
	})
}

// TestTailKeepsConsumingWhileAllLookupdsAreDown also checks that nsq_tail discovers a new nsqd
// after they restart.
func TestTailKeepsConsumingWhileAllLookupdsAreDown(t *testing.T) {
	t.Parallel()
	eachBackend(t, func(t *testing.T, w backend) {
		d := w.nsqd(t)
		d.CreateTopic("orders")
		harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(w.http, "orders", d.HTTP))
		args := append(harness.RepeatFlag("--lookupd-http-address", w.http), "--topic=orders", "--channel=c", "--consumer-opt=lookupd_poll_interval,500ms")
		u := harness.StartTool(t, "ours", "nsq_tail", nil, args...)
		harness.Eventually(t, harness.ToolTimeout, "nsq_tail connects", d.Channel("orders", "c", "connected to one client", func(c harness.ChannelState) bool { return c.Clients == 1 }))
		for _, p := range w.processes {
			p.Kill()
		}
		d.Publish("orders", "without")
		harness.Eventually(t, harness.ToolTimeout, "nsq_tail prints the message", u.Prints("without\n"))
		for _, p := range w.processes {
			p.MustStart()
		}
		other := w.nsqd(t)
		other.CreateTopic("orders")
		other.Publish("orders", "with")
		harness.Eventually(t, 2*harness.ToolTimeout, "nsq_tail prints the message of the new nsqd", u.Prints("without\nwith\n"))
		u.MustStop()
	})
}
