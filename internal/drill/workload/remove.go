package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
)

const (
	// removeRetries is how long a failed deletion is repeated. A daemon may still be starting.
	removeRetries = 20 * time.Second
	retryInterval = 200 * time.Millisecond
)

// Remove deletes all topics that the workload created from the nsqds, from the copies that they store,
// and from the registry. Call it after Run has ended, on a cluster that stays running. The error gives
// the command that deletes the remaining topics.
func (w *Workload) Remove(ctx context.Context) error {
	defer w.closeIdle()
	limit := w.limit(removeRetries)
	real := w.names.onNSQDs()
	nsqdErr := retry(ctx, limit, func() error { return w.removeFromNSQDs(ctx, real) })

	// A topic that an nsqd still has must stay listed, or nsqctl could not find it there.
	var keep []string
	if nsqdErr != nil {
		keep = real
	}
	registryErr := retry(ctx, limit, func() error { return w.removeFromRegistry(ctx, keep) })

	if err := errors.Join(nsqdErr, registryErr); err != nil {
		return fmt.Errorf("%w; when all daemons are up, run: nsqctl topic delete --match '%s.*'", err, w.names.tag)
	}
	return nil
}

// removeFromNSQDs deletes topics from every nsqd that may have them. It returns an error unless they are
// gone, and no member lists a real nsqd for them. A registration or a publish that was in transit can
// create a topic again.
func (w *Workload) removeFromNSQDs(ctx context.Context, topics []string) error {
	unnamed := w.unnamedHolders(ctx)
	defer closeIdle(unnamed)
	var errs []error
	for _, n := range slices.Concat(w.nsqds, unnamed) {
		err := removeFromNSQD(ctx, n, topics)
		// A former replica that this host cannot reach has the topics only if it is listed for them.
		if slices.Contains(w.nsqds, n) {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	for _, topic := range topics {
		for _, member := range w.nodes {
			listed, _ := listing(ctx, member, topic) // a member that is down has no registration in transit
			if len(listed) > 0 {
				return fmt.Errorf("the nsqd %s still has the topic %s", listed[0], topic)
			}
		}
	}
	return nil
}

// removeFromNSQD deletes topics from n and from its copies of disconnected primaries. A connected
// primary passes the deletion on to its replica.
func removeFromNSQD(ctx context.Context, n *daemon, topics []string) error {
	for _, topic := range topics {
		if err := postDeletion(ctx, []*daemon{n}, "/copies/delete?topic="+url.QueryEscape(topic)); err != nil {
			return err
		}
		if err := remove(ctx, []*daemon{n}, topic); err != nil {
			return err
		}
	}
	return nil
}

// removeFromRegistry deletes the workload's topics, except those in keep, until the registry has none.
func (w *Workload) removeFromRegistry(ctx context.Context, keep []string) error {
	for {
		topics, err := w.registeredTopics(ctx)
		topics = slices.DeleteFunc(topics, func(topic string) bool { return slices.Contains(keep, topic) })
		if err != nil || len(topics) == 0 {
			return err
		}
		for i, topic := range topics {
			if err := remove(ctx, w.nodes, topic); err != nil {
				return fmt.Errorf("%d topics remain in the registry: %w", len(topics)-i, err)
			}
		}
		if !ctxtime.Sleep(ctx, retryInterval) {
			return ctx.Err()
		}
	}
}

// registeredTopics returns the workload's topics in the registry, according to the first member that
// serves a consistent read.
func (w *Workload) registeredTopics(ctx context.Context) ([]string, error) {
	var errs []error
	for _, member := range w.nodes {
		var all cluster.Topics
		err := member.api.getJSON(ctx, "/topics?consistent=true", maxListing, &all)
		if err == nil {
			return slices.DeleteFunc(all.Topics, func(topic string) bool { return !w.names.owns(topic) }), nil
		}
		errs = append(errs, fmt.Errorf("list the topics at %s: %w", member.Name, err))
	}
	return nil, errors.Join(errs...)
}

// remove deletes topic through the first of daemons that accepts the request.
func remove(ctx context.Context, daemons []*daemon, topic string) error {
	return postDeletion(ctx, daemons, "/topic/delete?topic="+url.QueryEscape(topic))
}

// postDeletion sends a deletion to each of daemons until one accepts it or has nothing to delete.
func postDeletion(ctx context.Context, daemons []*daemon, path string) error {
	var errs []error
	for _, d := range daemons {
		r, err := d.api.do(ctx, http.MethodPost, path, "")
		// An nsqd changes copies only for its --allow-config-from-cidr. The drill's own topics must still be deleted.
		keepsCopies := err == nil && r.Status == http.StatusForbidden && strings.HasPrefix(path, "/copies/")
		if err == nil && r.Status != http.StatusOK && r.Status != http.StatusNotFound && !keepsCopies {
			err = fmt.Errorf("status %d", r.Status)
		}
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("POST %s at %s: %w", path, d.Name, err))
	}
	return errors.Join(errs...)
}

// retry calls f until it succeeds, ctx is done or limit has passed, and returns its last error. It does
// not interrupt a call at the limit.
func retry(ctx context.Context, limit time.Duration, f func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := f()
		if err == nil || time.Now().After(deadline) || !ctxtime.Sleep(ctx, retryInterval) {
			return err
		}
	}
}
