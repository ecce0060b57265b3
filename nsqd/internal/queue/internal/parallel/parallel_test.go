package parallel

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestTryBoundsConcurrencyAndReturnsAllErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results, began := make([]error, 3*Limit), time.Now()
		results[0], results[len(results)-1] = io.EOF, io.ErrShortWrite
		err := Try(results, func(result error) error {
			time.Sleep(time.Second)
			return result
		})
		if took := time.Since(began); took != 3*time.Second || !errors.Is(err, io.EOF) || !errors.Is(err, io.ErrShortWrite) {
			t.Errorf("returned %v after %v, want both errors after 3s", err, took)
		}
	})
}
