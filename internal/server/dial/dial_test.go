package dial

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

type fakeConn struct {
	net.Conn
	address string
}

func fakeDial(ctx context.Context, _, address string) (net.Conn, error) {
	switch address {
	case "silent:1":
		<-ctx.Done()
		return nil, ctx.Err()
	case "refusing:1":
		return nil, syscall.ECONNREFUSED
	}
	return fakeConn{address: address}, nil
}

// The steps share one Dialer. Each dial has one second.
func TestDialFollowsDNS(t *testing.T) {
	notFound, failure := &net.DNSError{IsNotFound: true}, &net.DNSError{IsTemporary: true}
	steps := []struct {
		name    string
		delay   time.Duration
		addrs   []string
		err     error
		want    string
		wantErr error
		took    time.Duration
	}{
		{name: "silent first server", delay: 5 * time.Second, addrs: []string{"a"}, wantErr: context.DeadlineExceeded, took: time.Second},
		{name: "retry uses the late result", delay: 5 * time.Second, addrs: []string{"b"}, want: "a:1", took: lookupGrace},
		{name: "server failure", err: failure, want: "b:1"},
		{name: "host moved", addrs: []string{"c"}, want: "c:1"},
		{name: "several addresses", addrs: []string{"refusing", "silent", "d"}, want: "d:1", took: fallbackDelay},
		{name: "refused", addrs: []string{"refusing"}, wantErr: syscall.ECONNREFUSED},
		{name: "name deleted", err: notFound, wantErr: notFound},
		{name: "deleted name stays forgotten", err: failure, wantErr: failure},
	}
	synctest.Test(t, func(t *testing.T) {
		d := &Dialer{dialIP: fakeDial}
		defer d.Close()
		for _, step := range steps {
			d.lookupHost = func(ctx context.Context, _ string) ([]string, error) {
				time.Sleep(step.delay)
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				return step.addrs, step.err
			}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			conn, err := d.DialContext(ctx, "tcp", "peer:1")
			cancel()
			got, _ := conn.(fakeConn)
			if took := time.Since(began); got.address != step.want || !errors.Is(err, step.wantErr) || took != step.took {
				t.Errorf("%s: got %q, %v after %v; want %q, %v after %v", step.name, got.address, err, took, step.want, step.wantErr, step.took)
			}
			time.Sleep(10 * time.Second)
		}
	})
}

func TestLookupsAreSharedBoundedAndCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Dialer{lookupHost: func(ctx context.Context, _ string) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		for i := range maxHosts + 10 {
			first, _ := d.startLookup(fmt.Sprint("host", i), 0)
			if second, _ := d.startLookup(fmt.Sprint("host", i), 0); second != first {
				t.Fatal("two lookups of one host run concurrently")
			}
		}
		began := time.Now()
		d.Close()
		if len(d.hosts) != maxHosts || time.Since(began) > 0 {
			t.Errorf("%d hosts are cached and Close took %v; want %d and 0s", len(d.hosts), time.Since(began), maxHosts)
		}
		if _, err := d.DialContext(t.Context(), "tcp", "peer:1"); !errors.Is(err, net.ErrClosed) {
			t.Errorf("dial after Close = %v, want net.ErrClosed", err)
		}
	})
}

func TestDialTLSVerifiesTheHostName(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = log.New(t.Output(), "", 0)
	server.StartTLS()
	defer server.Close()
	ip, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	d := &Dialer{lookupHost: func(context.Context, string) ([]string, error) { return []string{ip}, nil }}
	defer d.Close()
	for host, valid := range map[string]bool{"example.com": true, "other.invalid": false} {
		conn, err := d.DialTLS(t.Context(), net.JoinHostPort(host, port), server.Client().Transport.(*http.Transport).TLSClientConfig)
		if (err == nil) != valid {
			t.Errorf("%s: got %v, want success: %t", host, err, valid)
		}
		if err == nil {
			conn.Close()
		}
	}
}
