package replica

import (
	"os"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

func TestReloadKeepsTheCertificateIfTheNewOneIsInvalid(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("a")
	c, err := LoadCertificates(a.File("a.pem"), a.File("a.key"), a.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	before, _ := c.Configs()
	if err := os.WriteFile(a.File("a.pem"), []byte("not a certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Reload(); err == nil {
		t.Error("Reload accepted an invalid certificate, want an error")
	}
	if after, _ := c.Configs(); after != before {
		t.Error("the failed Reload replaced the configuration, want it unchanged")
	}
	a.Leaf("a")
	if err := c.Reload(); err != nil {
		t.Fatal(err)
	}
	if after, _ := c.Configs(); after == before {
		t.Error("Reload of a valid certificate kept the old configuration, want a new one")
	}
}
