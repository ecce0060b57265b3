// Authorities prints Mozilla's root CA certificates in PEM format. The container images use
// this bundle, so that their trust store does not depend on the build host.
package main

import (
	"encoding/pem"
	"io"
	"log"
	"os"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

func main() {
	if err := write(os.Stdout); err != nil {
		log.Fatalf("print CA certificates: %v", err)
	}
}

func write(w io.Writer) error {
	for root := range bundle.Roots() {
		if err := pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return err
		}
	}
	return nil
}
