//go:build unix

// Sslclient is the ssl_client command of the upstream-compatible image. BusyBox's wget starts it for
// each HTTPS request. It relays its standard input and output to a TLS server, and verifies the
// server's certificate if -verify_return_error is given.
//
// The arguments are those that wget would pass to OpenSSL:
//
//	ssl_client s_client -quiet -connect HOST:PORT [-verify_return_error] ...
package main

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

func main() {
	log.SetFlags(0)
	// Both goroutines end with the process. Neither can be interrupted earlier.
	done := make(chan error, 2)
	go func() { done <- relay(os.Args[1:]) }()
	go func() { done <- awaitHangUp() }()
	if err := <-done; err != nil {
		log.Fatalf("ssl_client: %v", err)
	}
}

// relay sends the request and then copies the response, until the server closes the connection.
func relay(args []string) error {
	i := slices.Index(args, "-connect")
	if i < 0 || i+1 == len(args) {
		return errors.New("this program is a helper of wget and requires -connect HOST:PORT")
	}
	// Dial takes the name to send and to verify from the address.
	conn, err := tls.Dial("tcp", args[i+1], &tls.Config{InsecureSkipVerify: !slices.Contains(args, "-verify_return_error")})
	if err != nil {
		return err
	}
	defer conn.Close()
	// wget shuts its socket down for writing after the request. A server may respond and close the
	// connection before it has read the request, so read the response after a write error too.
	_, sendErr := io.Copy(conn, os.Stdin)
	n, err := io.Copy(os.Stdout, conn)
	if n == 0 {
		return errors.Join(sendErr, err)
	}
	return err
}

// awaitHangUp returns when wget has closed its socket, as it does after a timeout. Otherwise, each
// health check of a server that hangs would leave a process behind.
func awaitHangUp() error {
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(unix.Stdout), Events: unix.POLLHUP}}, -1)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
