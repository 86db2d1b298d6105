package certificates

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestOrdersForApprovedHosts(t *testing.T) {
	t.Parallel()
	const customer, elsewhere, failing, rationed = "a.example.net", "b.example.net", "c.example.net", "d.example.net"
	w := newWorld(t, acmetest.Config{})
	w.ca.SetHost(shop, natIP)
	for _, host := range []string{customer, failing, rationed} {
		w.ca.SetHost(host, natIP) // the leader cannot reach this address, but it is that of the ingress's own host
	}
	w.ca.SetHost(elsewhere, strangerIP)
	w.deploy(state.Ingress{Hosts: []string{shop}, TLS: state.IngressTLS{Mode: state.TLSAuto}, ApproveHosts: "/check"})
	approve := func(host string) {
		t.Helper()
		w.must(nil, w.nodes[manager].Approve(t.Context(), worker, routing.Approval{System: "shop", Host: host}))
	}

	approve(elsewhere)
	w.await(elsewhere, func(c state.Certificate) bool { return c.DNS.Wrong() })
	approve(customer)
	first := w.served(customer, "")
	w.wantOrders(1)
	if listed := w.proxy(worker).Approved; listed.System != "shop" || !slices.Equal(listed.Hosts, []string{customer, elsewhere}) {
		t.Errorf("the worker's proxy has %+v", listed)
	}

	// With the ration used up, a new host waits, and a renewal does not.
	orders := w.nodes[manager].approvedOrders
	orders.ReserveN(time.Now(), orders.Burst())
	orders.ReserveN(time.Now(), orders.Burst())
	approve(rationed)
	w.edit(func(s *state.State) {
		c := s.Certificates.At(customer)
		c.Approved, c.Issued.RenewAt = time.Now().Add(-time.Hour), time.Now()
		s.Certificates = s.Certificates.Set(customer, c)
	})
	approve(customer)
	w.served(customer, first.Serial)
	w.wantOrders(2)

	w.edit(func(s *state.State) {
		s.Certificates = s.Certificates.Set(failing, state.Certificate{Host: failing, System: "shop", Approved: time.Now(),
			Failure: state.CertificateFailure{Count: 1, Reason: "no", Origin: w.ca.Directory, RetryAfter: time.Now().Add(time.Hour)}})
	})
	if problems := w.problemsAt(time.Now()); strings.Count(problems, "example.net") != 1 || !strings.Contains(problems, "1 of the approved hosts, such as "+failing) {
		t.Errorf("problems:\n%s", problems)
	}
}
