package production

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"
)

// expiredCopy creates expired/NAME.pem and its key on the host admin, from the files in tls/.
func (s *site) expiredCopy(name string) {
	ca := s.clientTLS("tls/ca.pem", "tls/ca").Certificates[0]
	leaf := s.clientTLS("tls/ca.pem", "tls/"+name).Certificates[0].Leaf
	leaf.SerialNumber = nil // a new one is generated
	leaf.NotBefore, leaf.NotAfter = time.Now().AddDate(-1, 0, 0), time.Now().Add(-time.Minute)
	der, err := x509.CreateCertificate(rand.Reader, leaf, ca.Leaf, leaf.PublicKey, ca.PrivateKey)
	must(s.t, err)
	s.write("admin/root/expired/"+name+".pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	s.machines["admin"].run("cp tls/" + name + ".key expired/")
}

// setProxyCertificate restarts HAProxy with a certificate on the host admin, such as "tls/app".
func (s *site) setProxyCertificate(certificate string) {
	s.machines["app1"].run("cat $SITE/admin/root/" + certificate + ".{pem,key} >/etc/haproxy/nsq-client.pem && systemctl restart haproxy")
}

// setNSQDCertificate installs a certificate on the host admin as that of nsqd number n.
func (s *site) setNSQDCertificate(n int, certificate string) {
	s.machines[fmt.Sprint("nsq", n)].run(fmt.Sprintf("for x in pem key; do cat $SITE/admin/root/%s.$x >/etc/nsq/queue%d.$x; done", certificate, n))
}
