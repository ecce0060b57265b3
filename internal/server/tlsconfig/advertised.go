package tlsconfig

import (
	"fmt"

	"nsqraft/internal/server/reload"
)

// checkAdvertised returns an error if the certificate of after has lost an advertised host. A host that the
// previous certificate lacked is not required: the clients then verify another name, or none.
func (o *Options) checkAdvertised(before, after *Configs) error {
	for _, host := range o.Advertised {
		if before.covers(host) && !after.covers(host) {
			return reload.Failed(o.Cert, fmt.Errorf("%s does not include %s, at which peers connect to this daemon; "+
				"issue a certificate that includes this host", o.Cert, host))
		}
	}
	return nil
}

// covers reports whether there is a certificate that is valid for a host name or IP address.
func (c *Configs) covers(host string) bool {
	return len(c.Certificates) > 0 && chainOf(c.Certificates[0])[0].VerifyHostname(host) == nil
}
