package httpapi

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/server/httpapi"
)

// stats handles /stats. It returns JSON for format=json, and text for any other format.
func (a *API) stats(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}

	yes := func(name string) bool {
		value, known := boolArg(params, name)
		return value || !known
	}
	s := a.snapshot(stats.Filter{
		Topic:   params.Get("topic"),
		Channel: params.Get("channel"),
		Clients: yes("include_clients"),
		Unready: params.Get("include_unready") == "true", // opt-in, so that the default response matches upstream's
	})
	if yes("include_mem") {
		memory := stats.ReadMemory()
		s.Memory = &memory
	}

	if params.Get("format") == "json" {
		if params.Get("include_finished") == "true" { // opt-in, like include_unready
			return withFinishCounts(s), nil
		}
		return s, nil
	}
	return statsText(&s, a.queues.StartTime(), time.Now()), nil
}

// These types add each channel's finish_count to the JSON encoding of Stats, which omits it.
type (
	statsWithFinished struct {
		stats.Stats
		Topics []topicWithFinished `json:"topics"`
	}
	topicWithFinished struct {
		*stats.Topic
		Channels []channelWithFinished `json:"channels"`
	}
	channelWithFinished struct {
		*stats.Channel
		FinishCount uint64 `json:"finish_count"`
	}
)

// withFinishCounts returns the response to /stats?include_finished=true.
func withFinishCounts(s stats.Stats) statsWithFinished {
	topics := make([]topicWithFinished, len(s.Topics))
	for i := range s.Topics {
		t := &s.Topics[i]
		topics[i] = topicWithFinished{t, make([]channelWithFinished, len(t.Channels))}
		for j := range t.Channels {
			c := &t.Channels[j]
			topics[i].Channels[j] = channelWithFinished{c, c.FinishCount}
		}
	}
	return statsWithFinished{s, topics}
}

// statsText returns s in the layout of upstream's /stats, which scripts also parse.
func statsText(s *stats.Stats, started, now time.Time) []byte {
	w := new(bytes.Buffer)
	fmt.Fprintf(w, "nsqd v%s (built w/%s)\n", s.Version, runtime.Version())
	fmt.Fprintf(w, "start_time %s\n", started.Format(time.RFC3339))
	fmt.Fprintf(w, "uptime %s\n", now.Sub(started))
	fmt.Fprintf(w, "\nHealth: %s\n", s.Health)

	if m := s.Memory; m != nil {
		fmt.Fprintf(w, "\nMemory:\n")
		for _, line := range []struct {
			name  string
			value uint64
		}{
			{"heap_objects", m.HeapObjects},
			{"heap_idle_bytes", m.HeapIdleBytes},
			{"heap_in_use_bytes", m.HeapInUseBytes},
			{"heap_released_bytes", m.HeapReleasedBytes},
			{"gc_pause_usec_100", m.GCPauseUsec100},
			{"gc_pause_usec_99", m.GCPauseUsec99},
			{"gc_pause_usec_95", m.GCPauseUsec95},
			{"next_gc_bytes", m.NextGCBytes},
			{"gc_total_runs", uint64(m.GCTotalRuns)},
		} {
			fmt.Fprintf(w, "   %-25s\t%d\n", line.name, line.value)
		}
	}

	if len(s.Topics) == 0 {
		fmt.Fprintf(w, "\nTopics: None\n")
	} else {
		fmt.Fprintf(w, "\nTopics:")
	}
	for i := range s.Topics {
		writeTopicText(w, &s.Topics[i], now)
	}

	if len(s.Producers) == 0 {
		fmt.Fprintf(w, "\nProducers: None\n")
	} else {
		fmt.Fprintf(w, "\nProducers:\n")
		for i := range s.Producers {
			fmt.Fprintf(w, "   %s\n", clientText(&s.Producers[i], now))
		}
	}
	return w.Bytes()
}

func writeTopicText(w *bytes.Buffer, t *stats.Topic, now time.Time) {
	fmt.Fprintf(w, "\n%s[%-15s] depth: %-5d be-depth: %-5d msgs: %-8d e2e%%: %s\n",
		pausedMark(t.Paused), t.Name, t.Depth, t.BackendDepth, t.MessageCount, latencyText(&t.E2ELatency))
	for i := range t.Channels {
		c := &t.Channels[i]
		fmt.Fprintf(w, "   %s[%-25s] depth: %-5d be-depth: %-5d inflt: %-4d def: %-4d re-q: %-5d timeout: %-5d msgs: %-8d e2e%%: %s\n",
			pausedMark(c.Paused), c.Name, c.Depth, c.BackendDepth, c.InFlightCount, c.DeferredCount,
			c.RequeueCount, c.TimeoutCount, c.MessageCount, latencyText(&c.E2ELatency))
		for j := range c.Clients {
			fmt.Fprintf(w, "        %s\n", clientText(&c.Clients[j], now))
		}
	}
}

func pausedMark(paused bool) string {
	if paused {
		return "*P "
	}
	return "   "
}

// clientText returns the client's line in /stats. A client that has published is shown as a producer, and
// any other as a consumer.
func clientText(c *stats.Client, now time.Time) string {
	connected := now.Sub(time.Unix(c.ConnectTime, 0)).Truncate(time.Second)
	_, port, _ := net.SplitHostPort(c.RemoteAddress) // "" for a unix socket
	id := c.Hostname + ":" + port + " " + c.UserAgent
	if len(c.PubCounts) == 0 {
		return fmt.Sprintf("[%s %-21s] state: %d inflt: %-4d rdy: %-4d fin: %-8d re-q: %-8d msgs: %-8d connected: %s",
			c.Version, id, c.State, c.InFlightCount, c.ReadyCount, c.FinishCount, c.RequeueCount, c.MessageCount, connected)
	}
	var total uint64
	topics := make([]string, len(c.PubCounts))
	for i, p := range c.PubCounts {
		total += p.Count
		topics[i] = fmt.Sprintf("%s=%d", p.Topic, p.Count)
	}
	return fmt.Sprintf("[%s %-21s] msgs: %-8d topics: %s connected: %s",
		c.Version, id, total, strings.Join(topics, ","), connected)
}

// latencyText returns the percentiles in their configured order.
func latencyText(l *stats.Latency) string {
	values := make([]string, len(l.Percentiles))
	for i, p := range l.Percentiles {
		values[i] = humanNanoseconds(p["value"])
	}
	return strings.Join(values, ", ")
}

func humanNanoseconds(ns float64) string {
	switch {
	case ns > 1e9:
		return fmt.Sprintf("%.1fs", ns/1e9)
	case ns > 1e6:
		return fmt.Sprintf("%.1fms", ns/1e6)
	case ns > 1e3:
		return fmt.Sprintf("%.1fus", ns/1e3)
	}
	return fmt.Sprintf("%.1fns", ns)
}
