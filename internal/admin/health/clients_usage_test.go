package health

import (
	"strings"
	"testing"

	"nsqraft/internal/api/cluster"
)

func TestCertificateThatIsNotForClientsNeedsAction(t *testing.T) {
	advice := unverifiedAdvice([]refusedAt{{RefusedClient: cluster.RefusedClient{Reason: cluster.CertificateInvalid}}})
	if !strings.Contains(advice, "clientAuth") || strings.Contains(advice, "no action") {
		t.Errorf("the advice is %q, want only the missing usage", advice)
	}
}
