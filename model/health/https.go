package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A certificate is near its expiry in the last fifth of its lifetime, but for at most maxExpiryNotice. Automatic renewal usually happens earlier,
// when a third is left.
const (
	expiryLifetimeDivisor = 5
	maxExpiryNotice       = 14 * 24 * time.Hour
)

func isNearExpiry(notBefore, notAfter, now time.Time) bool {
	return notAfter.Sub(now) < min(maxExpiryNotice, notAfter.Sub(notBefore)/expiryLifetimeDivisor)
}

// Listener is a node's report about the HTTPS listener of its API.
type Listener struct {
	Serving bool   `json:"serving"`
	Fault   string `json:"fault,omitempty"` // why the HTTPS listener does not serve, or still uses an old certificate
	// NotBefore and NotAfter are the validity period of the certificate in use.
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
}

func (e *problemChecker) checkAPIListener(n state.Node) {
	l := e.seen.Listeners[n.ID]
	addf := func(code Code, format string, args ...any) {
		e.addProblem(Problem{Code: code, Node: n.Name, Message: fmt.Sprintf(format, args...), Hint: "isonomia events"})
	}
	switch {
	case l.Fault == "":
	case l.Serving:
		addf(HTTPSFailing, "%s cannot replace its certificate for HTTPS: %.500s", n.Name, l.Fault)
	default:
		addf(HTTPSFailing, "%s does not serve HTTPS: %.500s", n.Name, l.Fault)
	}
	if l.Serving && isNearExpiry(l.NotBefore, l.NotAfter, e.seen.Now) {
		addf(CertificateExpiring, "the certificate for HTTPS on %s is not valid after %s", n.Name, l.NotAfter.UTC().Format(time.RFC3339))
	}
}
