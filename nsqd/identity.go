package nsqd

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
)

// dataIDFile holds the ID of the data directory.
const dataIDFile = "copies.id"

// hasDataID reports whether the data directory has an ID already.
func hasDataID(fsys datadir.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, dataIDFile))
	return err == nil
}

// loadDataID returns the ID of the data directory, and creates one if the file is missing or blank.
// The replica of the previous ID then delivers that nsqd's messages. An invalid ID is an error,
// because the operator may still be able to restore the right one.
func loadDataID(fsys datadir.FS, dir string) (string, error) {
	path := filepath.Join(dir, dataIDFile)
	id, err := datadir.ReadFile(fsys, path)
	id = bytes.TrimSpace(id)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(id) == 0) {
		id = []byte(rand.Text())
		err = datadir.ReplaceFile(fsys, path, id)
	}
	if err != nil {
		return "", fmt.Errorf("load or create the replication ID: %w", err)
	}
	if !replicaset.ValidID(string(id)) {
		return "", fmt.Errorf("%s does not contain a valid replication ID: "+
			"restore the file, or delete it and accept duplicate messages from the replica", path)
	}
	return string(id), nil
}

// failureDomain returns --failure-domain, or else a name for the running kernel, which the
// containers of one machine share. It is empty on systems that have no such name.
func failureDomain(o *Options) string {
	if o.FailureDomain != "" {
		return o.FailureDomain
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(boot)
	return fmt.Sprintf("kernel-%x", sum[:8])
}
