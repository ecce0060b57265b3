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
	// accountFolder is where Kubernetes mounts a pod's service account.
	accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount"
	// leavePause is how long clients may still be routed to a terminating pod.
	leavePause = 5 * time.Second
)

// preStop implements the preStop hook of an nsqd in a StatefulSet. If a scale-down removes
// the pod, it drains the nsqd and waits for it to exit. Otherwise it does nothing, because the
// pod will restart with its volume.
func (p *program) preStop(ctx context.Context, address string, drain func(context.Context, string) error) error {
	select {
	case <-time.After(leavePause):
	case <-ctx.Done():
		return ctx.Err()
	}

	name, err := os.Hostname()
	if err != nil {
		return err
	}
	asked, cancel := context.WithTimeout(ctx, p.daemons.timeout)
	defer cancel()
	scaledIn, err := p.scaledIn(asked, accountFolder, name)
	if err != nil {
		return fmt.Errorf("ask Kubernetes whether the StatefulSet was scaled down: %w", err)
	}
	if !scaledIn {
		p.console.note("not draining: the pod is not being removed by a scale-down")
		return nil
	}

	if err := drain(asked, address); err != nil {
		return drainFailure(err)
	}
	_, err = p.awaitDrained(ctx, address, 0)
	return err
}

// scaledIn asks the Kubernetes API whether pod's ordinal is beyond the replica count of its
// StatefulSet. account is the service account directory, normally accountFolder.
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

	host, _ := p.console.env("KUBERNETES_SERVICE_HOST")
	port, _ := p.console.env("KUBERNETES_SERVICE_PORT")
	url := fmt.Sprintf("https://%s/apis/apps/v1/namespaces/%s/statefulsets/%s",
		net.JoinHostPort(host, port), files["namespace"], pod[:dash])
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
	case http.StatusNotFound: // the whole StatefulSet was deleted; its volumes remain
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
