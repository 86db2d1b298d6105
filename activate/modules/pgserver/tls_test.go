package pgserver

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestWhoOffersTLS(t *testing.T) {
	t.Parallel()
	programs, err := FindPrograms(t.Context(), "", 0)
	if err != nil {
		testkit.Missing(t, "%v", err)
	}
	for _, c := range []struct {
		closed           []int
		settings         map[string]string
		ssl, certificate string
	}{
		{nil, nil, "on", "/conf/tls.pem"},
		{[]int{5432}, nil, "", ""},
		{nil, map[string]string{"ssl": "off"}, "off", ""},
		{nil, map[string]string{"ssl": "on", "ssl_cert_file": "/own"}, "on", "/own"},
		{[]int{5432}, map[string]string{"postgresqlTLS": "require", "ssl": "off"}, "on", "/conf/tls.pem"},
		{nil, map[string]string{"postgresqlTLS": "require", "ssl_cert_file": "/own"}, "on", "/own"},
	} {
		s := Server{Layout: "/", Programs: programs}
		s.In.Settings, s.In.Spec.Ports, s.In.Spec.Closed = c.settings, map[string]int{"main": 5432}, c.closed
		if all, err := s.mergedSettings(nil); err != nil || all["ssl"] != c.ssl || all["ssl_cert_file"] != c.certificate {
			t.Errorf("%+v: ssl %q with %q: %v", c, all["ssl"], all["ssl_cert_file"], err)
		}
	}
}

func TestTLS_Long(t *testing.T) {
	a, ctx := newRig(t), t.Context()
	connects := func(options, want string) {
		t.Helper()
		if out, _ := a.client(a.in.Spec.Ports["main"], options, "SELECT 'TLS: ' || ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s: %s, want %q", options, out, want)
		}
	}
	a.must(a.start())
	a.exec(makeClient + "; CREATE TABLE public.t AS SELECT 1 n")
	connects("sslmode=require channel_binding=require", "TLS: true")
	connects("sslmode=disable", "TLS: false")

	a.must(a.Stop(ctx, a.in), a.layout().WriteConf(certificateFile, "damaged"))
	a.in.Settings["postgresqlTLS"] = "require"
	a.must(a.Prepare(ctx, a.in), a.start(), a.Check(ctx, a.in))
	connects("", "TLS: true")
	connects("sslmode=disable", "no pg_hba.conf entry")
	b := a.other("b")
	b.in.Settings = a.in.Settings
	b.must(b.copyFrom(a, Standby.Clone))
	a.exec("INSERT INTO public.t VALUES (2)")
	b.awaitRows(a, "1 2")
	b.want("postgres", "SHOW ssl", "on")
}
