package dial

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// The steps share one Dialer. DNS never answers for the first name.
func TestMatchFollowsDNS(t *testing.T) {
	steps := []struct {
		name   string
		after  time.Duration
		answer string
		err    error
		ip     string
		want   bool
		took   time.Duration
	}{
		{name: "match", answer: "10.0.0.1", ip: "10.0.0.1", want: true, took: lookupGrace},
		{name: "recent result is reused", answer: "10.0.0.2", ip: "10.0.0.2", took: matchWait - lookupGrace},
		{name: "host moved", after: matchMaxAge, answer: "::ffff:10.0.0.2", ip: "10.0.0.2", want: true},
		{name: "former address", ip: "10.0.0.1"},
		{name: "server failure", after: matchMaxAge, err: &net.DNSError{IsTemporary: true}, ip: "10.0.0.2", want: true},
		{name: "name deleted", after: matchMaxAge, err: &net.DNSError{IsNotFound: true}, ip: "10.0.0.2"},
	}
	synctest.Test(t, func(t *testing.T) {
		d := new(Dialer)
		defer d.Close()
		for _, step := range steps {
			time.Sleep(step.after)
			d.lookupHost = func(ctx context.Context, host string) ([]string, error) {
				if host == "silent" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				if step.err != nil {
					return nil, step.err
				}
				return []string{"10.9.9.9", step.answer}, nil
			}
			began := time.Now()
			ips := map[netip.Addr]bool{netip.MustParseAddr(step.ip): true}
			d.Match(t.Context(), []string{"silent", "peer"}, ips)
			if got, took := len(ips) == 0, time.Since(began); got != step.want || took != step.took {
				t.Errorf("%s: got %v after %v, want %v after %v", step.name, got, took, step.want, step.took)
			}
		}
	})
}
