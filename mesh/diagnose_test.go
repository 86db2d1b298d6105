package mesh

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestJoinTellsSilenceFromRefusal(t *testing.T) {
	t.Parallel()
	id, err := LoadIdentity(t.TempDir())
	testkit.Check(t, err)
	silent, err := listenUDP("127.0.0.1:0")
	testkit.Check(t, err)
	for _, want := range []string{"no answer from UDP port", "refused"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := Join(ctx, silent.LocalAddr().String(), id, "", nil)
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), want) || !strings.Contains(Hint(err), "firewall") {
			t.Errorf("want %q: %v; hint %q", want, err, Hint(err))
		}
		cancel()
		_ = silent.Close()
	}
}

func TestEachCauseHasItsHint(t *testing.T) {
	t.Parallel()
	for hint, cause := range map[string]error{
		"/etc/hosts":        &net.DNSError{Err: "timeout", IsTimeout: true},
		"clock":             x509.CertificateInvalidError{Cert: &x509.Certificate{}, Reason: x509.Expired},
		"ip route get n1":   syscall.ENETUNREACH,
		"the machine is on": errors.Join(context.DeadlineExceeded, syscall.EHOSTUNREACH),
		"outgoing":          syscall.EPERM,
	} {
		if err := explainUnreachable("n1:7000", cause, time.Now()); !strings.Contains(err.Error(), "UDP port 7000") || !strings.Contains(Hint(err), hint) {
			t.Errorf("want %q: %v; hint %q", hint, err, Hint(err))
		}
	}
}
