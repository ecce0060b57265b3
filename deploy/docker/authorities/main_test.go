package main

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"testing"
)

// Go programs silently skip invalid entries of a bundle, so each entry is parsed here.
func TestBundleContainsOnlyValidCAs(t *testing.T) {
	var out bytes.Buffer
	if err := write(&out); err != nil {
		t.Fatal(err)
	}
	all := 0
	for rest := out.Bytes(); len(rest) > 0; all++ {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			t.Fatalf("the last %d bytes are not PEM", len(rest))
		}
		if c, err := x509.ParseCertificate(block.Bytes); err != nil || !c.IsCA {
			t.Errorf("entry %d is not a CA certificate: %v", all+1, err)
		}
	}
	if all < 50 {
		t.Errorf("%d CAs, want at least 50", all)
	}
}
