package main

import (
	"cmp"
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

// preStop implements the preStop hook of an nsqd in a StatefulSet. If a scale-down removes the pod, it
// drains the nsqd and waits for it to exit. Otherwise it waits for replication; see eviction.
func (p *program) preStop(ctx context.Context, address string, drain func(context.Context, string) error) error {
	began := time.Now()
	select {
	case <-time.After(leavePause):
	case <-ctx.Done():
		return ctx.Err()
	}

	name, err := os.Hostname()
	if err != nil {
		return err
	}
	readSet := func(ctx context.Context) (statefulSet, error) { return p.statefulSetOf(ctx, accountFolder, name) }

	set, err := readSet(ctx)
	if set.scaledIn {
		return p.drainPod(ctx, address, drain)
	}
	if err != nil {
		err = fmt.Errorf("ask Kubernetes whether the StatefulSet was scaled down: %w", err)
	} else {
		p.console.note("not draining: the pod is not being removed by a scale-down")
	}
	if set.deleted {
		return err
	}

	readState := func(ctx context.Context) (*podState, error) { return p.readPodState(ctx, address) }
	unsafe := eviction{began: began, readSet: readSet, readState: readState, note: p.console.note}.await(ctx)
	if err != nil && unsafe != nil {
		p.console.note("%v", err)
	}
	return cmp.Or(unsafe, err)
}

// drainPod drains the nsqd at address, and waits for it to exit.
func (p *program) drainPod(ctx context.Context, address string, drain func(context.Context, string) error) error {
	asked, cancel := context.WithTimeout(ctx, p.daemons.timeout)
	defer cancel()
	if err := drain(asked, address); err != nil {
		return drainFailure(err)
	}
	_, err := p.awaitDrained(ctx, address, 0)
	return err
}

// A statefulSet is what a terminating pod learns from its StatefulSet.
type statefulSet struct {
	scaledIn bool          // the pod's ordinal is beyond the replica count
	deleted  bool          // as by an uninstallation; the volumes remain
	grace    time.Duration // the termination grace period of its pods
}

// statefulSetOf reads pod's StatefulSet from the Kubernetes API. account is the service account directory,
// normally accountFolder. If access is denied, it returns an error and also sets deleted, because an
// uninstallation deletes the account and its role.
func (p *program) statefulSetOf(ctx context.Context, account, pod string) (statefulSet, error) {
	ctx, cancel := context.WithTimeout(ctx, p.daemons.timeout)
	defer cancel()

	dash := strings.LastIndexByte(pod, '-')
	ordinal, err := strconv.Atoi(pod[dash+1:])
	if dash < 0 || err != nil {
		return statefulSet{}, fmt.Errorf("%q is not the name of a StatefulSet pod", pod)
	}

	files := make(map[string]string)
	for _, name := range []string{"namespace", "token", "ca.crt"} {
		b, err := os.ReadFile(filepath.Join(account, name))
		if err != nil {
			return statefulSet{}, fmt.Errorf("read the pod's service account: %w", err)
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
		return statefulSet{}, err
	}
	req.Header.Set("Authorization", "Bearer "+files["token"])

	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return statefulSet{}, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return statefulSet{deleted: true}, nil
	default:
		denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
		return statefulSet{deleted: denied}, fmt.Errorf("GET %s: %s", url, resp.Status)
	}

	var set struct {
		Metadata struct{ DeletionTimestamp string }
		Spec     struct {
			Replicas int
			Ordinals struct{ Start int }
			Template struct {
				Spec struct{ TerminationGracePeriodSeconds int }
			}
		}
	}
	if err := json.NewDecoder(http.MaxBytesReader(nil, resp.Body, 4<<20)).Decode(&set); err != nil {
		return statefulSet{}, fmt.Errorf("GET %s: %w", url, err)
	}
	return statefulSet{
		scaledIn: ordinal >= set.Spec.Ordinals.Start+set.Spec.Replicas,
		deleted:  set.Metadata.DeletionTimestamp != "",
		grace:    time.Duration(set.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second,
	}, nil
}
