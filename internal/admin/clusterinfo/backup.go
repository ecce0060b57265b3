package clusterinfo

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"nsqraft/internal/api/cluster"
)

const (
	backupTimeout = 10 * time.Minute // enough for a large registry over a slow link
	backupLimit   = 4 << 30
)

// Backup writes a backup of lookupd's registry to w (GET /cluster/backup).
func (c *Client) Backup(ctx context.Context, lookupd string, w io.Writer) error {
	q := &request{path: "/cluster/backup", limit: backupLimit, timeout: backupTimeout, read: func(body io.Reader, _ http.Header) error {
		_, err := io.Copy(w, body)
		return err
	}}
	return wrapDaemonError(lookupd, clustered(c.do(ctx, lookupd, q)))
}

// Restore adds the records of backup that are missing from the registry of lookupd's cluster, and
// returns them (POST /cluster/restore). If dry is true, nothing is changed. A backup of another
// cluster is rejected unless foreign is true. Restore is idempotent.
func (c *Client) Restore(ctx context.Context, lookupd string, backup []byte, dry, foreign bool) (*cluster.Restored, error) {
	query := make(url.Values)
	if dry {
		query.Set("dry_run", "true")
	}
	if foreign {
		query.Set("other_cluster", "true")
	}
	restored := new(cluster.Restored)
	err := c.do(ctx, lookupd, &request{
		method: http.MethodPost, path: "/cluster/restore", query: query, body: backup,
		again: true, limit: listLimit, timeout: backupTimeout,
		read: func(body io.Reader, h http.Header) error { return decodeJSON(body, h, restored) },
	})
	if err != nil {
		return nil, wrapDaemonError(lookupd, clustered(err))
	}
	return restored, nil
}

// clustered converts the 404 of an nsqlookupd without cluster endpoints to ErrNotClustered. It returns
// other errors unchanged.
func clustered(err error) error {
	if e, ok := errors.AsType[*StatusError](err); ok && e.is(http.StatusNotFound, "NOT_FOUND") {
		return ErrNotClustered
	}
	return err
}
