package certificates

import (
	"strings"
	"testing"

	"github.com/mholt/acmez/v3/acme"
)

func TestOnlyAFailedConnectionBlamesTheFirewall(t *testing.T) {
	t.Parallel()
	for kind, want := range map[string]bool{acme.ProblemTypeConnection: true, acme.ProblemTypeUnauthorized: false, acme.ProblemTypeDNS: false} {
		said := simplifyACMEError(acme.Problem{Type: kind, Detail: "its words"}).Error()
		if strings.Contains(said, "ufw allow 80/tcp") != want || !strings.Contains(said, "its words") {
			t.Errorf("%s: %s", kind, said)
		}
	}
}
