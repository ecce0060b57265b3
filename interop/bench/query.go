package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// httpTimeout limits one request. Some requests take upstream several seconds.
const httpTimeout = 20 * time.Second

// An answer is the response to a request.
type answer struct {
	status int
	header http.Header
	body   []byte
}

var client = &http.Client{Timeout: httpTimeout}

// urlOf returns the URL of target. addr uses plain HTTP unless it starts with https://.
func urlOf(addr, target string) string {
	if strings.HasPrefix(addr, "https://") {
		return addr + target
	}
	return "http://" + addr + target
}

func get(addr, target string) (answer, error) {
	return readAnswer(client.Get(urlOf(addr, target)))
}

func post(addr, target, body string) (answer, error) {
	return readAnswer(client.Post(urlOf(addr, target), "application/json", strings.NewReader(body)))
}

// getJSON decodes the response to a successful GET into v.
func getJSON[T any](addr, target string, v *T) error {
	a, err := get(addr, target)
	if err := wantOK(a, err); err != nil {
		return err
	}
	return json.Unmarshal(a.body, v)
}

func readAnswer(resp *http.Response, err error) (answer, error) {
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 256<<20))
	return answer{resp.StatusCode, resp.Header, body}, err
}

// producers returns how many producers addr lists in its answer to a lookup.
func producers(addr, target string) (int, error) {
	var v struct {
		Producers []json.RawMessage `json:"producers"`
	}
	err := getJSON(addr, target, &v)
	return len(v.Producers), err
}

// load requests target from addr over keep-alive connections for the given duration, and
// returns the responses per second. The clients write a prepared request and discard the body,
// so that the server is the bottleneck.
func load(addr, target string, clients int, during time.Duration) (float64, error) {
	request := []byte("GET " + target + " HTTP/1.1\r\nHost: bench\r\nAccept: application/vnd.nsq; version=1.0\r\n\r\n")
	var mu sync.Mutex
	var failed error
	answers := 0
	var wg sync.WaitGroup
	begun := time.Now()
	for range clients {
		wg.Go(func() {
			n, err := ask(addr, request, begun.Add(during))
			mu.Lock()
			defer mu.Unlock()
			answers += n
			if err != nil {
				failed = fmt.Errorf("GET %s%s: %w", addr, target, err)
			}
		})
	}
	wg.Wait()
	return perSecond(answers, time.Since(begun)), failed
}

// ask repeats the request on one connection until the deadline, and returns the number of
// responses.
func ask(addr string, request []byte, until time.Time) (answers int, err error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	conn.SetDeadline(until.Add(httpTimeout))
	r := bufio.NewReaderSize(conn, 64<<10)
	for ; time.Now().Before(until); answers++ {
		if _, err := conn.Write(request); err != nil {
			return answers, err
		}
		if err := skipAnswer(r); err != nil {
			return answers, err
		}
	}
	return answers, nil
}

// skipAnswer reads and discards one response, which must have status 200.
func skipAnswer(r *bufio.Reader) error {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(line, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("unexpected status line %q", line)
	}
	length, chunked := 0, false
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		if len(line) == len("\r\n") {
			break
		}
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return err
			}
		}
		chunked = chunked || bytes.HasPrefix(line, []byte("Transfer-Encoding: chunked"))
	}
	if !chunked {
		_, err = r.Discard(length)
		return err
	}
	for { // upstream sends long responses in chunks
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}
		size, err := strconv.ParseUint(string(bytes.TrimSpace(line)), 16, 31)
		if err != nil {
			return fmt.Errorf("chunk: %w", err)
		}
		if _, err := r.Discard(int(size) + len("\r\n")); err != nil || size == 0 {
			return err
		}
	}
}

// profileSeconds is the duration of a CPU profile.
const profileSeconds = 10

// profile calls measure. If -profiles is set, it also saves a CPU profile of each node and a
// profile of all allocations since the node started.
func (b *bench) profile(name string, nodes cluster, leader *node, measure func() error) error {
	if b.profiles == "" {
		return measure()
	}
	if err := os.MkdirAll(b.profiles, 0o755); err != nil {
		return err
	}
	errs := make(chan error, len(nodes))
	for _, n := range nodes {
		role := "follower"
		if n == leader {
			role = "leader"
		}
		go func() { errs <- saveProfiles(n.http, filepath.Join(b.profiles, name+"-"+role+"-"+n.id)) }()
	}
	err := measure()
	for range nodes {
		err = errors.Join(err, <-errs)
	}
	return err
}

// saveProfiles writes the profiles of the daemon at addr to prefix-cpu.pprof and prefix-allocs.pprof.
func saveProfiles(addr, prefix string) error {
	for _, p := range []struct{ kind, target string }{
		{"cpu", fmt.Sprintf("/debug/pprof/profile?seconds=%d", profileSeconds)},
		{"allocs", "/debug/pprof/heap"}, // pprof -sample_index=alloc_space
	} {
		a, err := get(addr, p.target)
		if err := wantOK(a, err); err != nil {
			return err
		}
		if err := os.WriteFile(prefix+"-"+p.kind+".pprof", a.body, 0o644); err != nil {
			return err
		}
	}
	return nil
}
