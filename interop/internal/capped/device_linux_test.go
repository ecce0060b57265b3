package capped

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/internal/admin/hostops"
)

// A busy machine can only lengthen a transfer, so the test checks the shortest duration that the limits permit.
func TestDeviceStoresCountsAndLimitsTransfers(t *testing.T) {
	if err := Available(); err != nil {
		t.Skip(err)
	}
	for name, tt := range map[string]struct {
		limits                   Limits
		block, count, operations int // a second of the stricter limit
	}{
		"operations": {Basic, 4096, 500, 500},
		"bytes":      {Limits{Operations: 3000, Bytes: 125 << 20}, 1 << 20, 125, 500},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			source, target := filepath.Join(dir, "source"), filepath.Join(dir, "target")
			data := make([]byte, tt.block*tt.count)
			rand.Read(data)
			if err := os.WriteFile(source, data, 0o600); err != nil {
				t.Fatal(err)
			}

			transfer := func(v Volumes, args ...string) error {
				before, beforeErr := v.Usage()
				begun := time.Now()
				err := v.Enforce(func() error {
					return hostops.Run("dd", append(args, fmt.Sprint("bs=", tt.block), fmt.Sprint("count=", tt.count))...)
				})
				took := time.Since(begun)
				after, afterErr := v.Usage()

				// udev may also read the device.
				used := after.Since(before)
				t.Logf("%s: %+v in %v", args[0], used, took)
				if took < time.Second-burst || used.Operations < int64(tt.operations) || used.Bytes < int64(len(data)) {
					t.Errorf("want at least %d operations, %d bytes and %v", tt.operations, len(data), time.Second-burst)
				}
				return errors.Join(beforeErr, err, afterErr)
			}
			err := With(dir, 1, tt.limits, func(v Volumes) error {
				return errors.Join(
					transfer(v, "oflag=direct", "if="+source, "of="+v[0].Path),
					transfer(v, "iflag=direct", "if="+v[0].Path, "of="+target))
			})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the device returned other data than it received: %v", err)
			}
		})
	}
}
