package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// accountFolder is where Kubernetes gives a pod its account.
	accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount"
	// leavePause is how long the addresses of a pod that ends may still be in use.
	leavePause = 5 * time.Second
)

// leavePod is for the preStop of an nsqd in a StatefulSet. If that has no place for the pod any more,
// the nsqd drains, and leavePod returns when it has ended; else nothing is done, as the pod comes back
// to its volume.
func (p *program) leavePod(ctx context.Context, address string, drain func(context.Context, string) error) error {
	select {
	case <-time.After(leavePause):
	case <-ctx.Done():
		return ctx.Err()
	}
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	asked, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	scaledIn, err := p.scaledIn(asked, accountFolder, name)
	if err != nil {
		return fmt.Errorf("ask Kubernetes whether the StatefulSet was scaled down: %w", err)
	}
	if !scaledIn {
		p.note("not draining: the pod is not being removed by a scale-down")
		return nil
	}
	if err := drain(asked, address); err != nil {
		return drainFailure(err)
	}
	return p.awaitDrained(ctx, address)
}

// scaledIn asks the API whether the StatefulSet of a pod has fewer replicas by now than it takes to
// have that pod. account is a folder like accountFolder.
func (p *program) scaledIn(ctx context.Context, account, pod string) (bool, error) {
	dash := strings.LastIndexByte(pod, '-')
	ordinal, err := strconv.Atoi(pod[dash+1:])
	if dash < 0 || err != nil {
		return false, fmt.Errorf("%q is not the name of a StatefulSet pod", pod)
	}
	files := make(map[string]string)
	for _, name := range []string{"namespace", "token", "ca.crt"} {
		b, err := os.ReadFile(filepath.Join(account, name))
		if err != nil {
			return false, fmt.Errorf("read the pod's service account: %w", err)
		}
		files[name] = string(b)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(files["ca.crt"]))
	host, _ := p.env("KUBERNETES_SERVICE_HOST")
	port, _ := p.env("KUBERNETES_SERVICE_PORT")
	url := fmt.Sprintf("https://%s/apis/apps/v1/namespaces/%s/statefulsets/%s", net.JoinHostPort(host, port), files["namespace"], pod[:dash])
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("Authorization", "Bearer "+files["token"])
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound: // all of it is taken away, and the volumes stay
		return false, nil
	default:
		return false, fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	var set struct {
		Spec struct {
			Replicas int
			Ordinals struct{ Start int }
		}
	}
	if err := json.NewDecoder(http.MaxBytesReader(nil, resp.Body, 4<<20)).Decode(&set); err != nil {
		return false, fmt.Errorf("GET %s: %w", url, err)
	}
	return ordinal >= set.Spec.Ordinals.Start+set.Spec.Replicas, nil
}
