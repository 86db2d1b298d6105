package remote_test

import (
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

func TestS3NamesTheCause(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	s := proxy.Open(t, remote.Options{RetryFor: noRetry})
	for _, c := range []struct {
		fault remotetest.Fault
		want  error
	}{
		{remotetest.WrongLogin(), remote.ErrLogin},
		{remotetest.Unavailable(), remote.ErrUnavailable},
		{remotetest.Answer(http.StatusBadGateway, "<html>"), remote.ErrUnavailable},
		{remotetest.Refuse(http.StatusForbidden, "AccessDenied"), remote.ErrDenied},
		{remotetest.Refuse(http.StatusForbidden, "RequestTimeTooSkewed"), remote.ErrClockSkew},
		{remotetest.Refuse(http.StatusInsufficientStorage, "XMinioStorageFull"), remote.ErrFull},
		{remotetest.Refuse(http.StatusForbidden, "QuotaExceeded"), remote.ErrFull},
		{remotetest.Refuse(http.StatusForbidden, "storage cap exceeded"), remote.ErrFull},
		{remotetest.Refuse(http.StatusForbidden, "download bandwidth or transaction (Class B) cap exceeded"), remote.ErrCapped},
	} {
		proxy.Set(c.fault)
		wantAllFail(t, s, c.want)
	}
}

func TestS3SurvivesFaults(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	s, data := proxy.Open(t, remote.Options{Timeout: 200 * time.Millisecond}), random(1000)
	must(t, s.Put(t.Context(), "a", data))
	wantNames(t, s, "", "a")
	for _, fault := range []remotetest.Fault{remotetest.Unavailable(), remotetest.Stall(), remotetest.CutShort()} {
		proxy.Set(fault.Times(1))
		must(t, s.Put(t.Context(), "b", data))
		proxy.Set(fault.Times(1))
		wantObject(t, s, "b", data)
		secondPage := fault.Times(1).On(http.MethodGet, "continuation-token")
		proxy.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			remotetest.Paged(1)(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { secondPage(w, r, server) }))
		})
		wantNames(t, s, "", "a", "b")
		proxy.Set(fault.Times(1))
		must(t, s.Delete(t.Context(), "b"))
		wantNames(t, s, "", "a")
	}
}

func TestRepeatedUploadWithKMSHidesNothing(t *testing.T) {
	t.Parallel()
	server := remotetest.MemoryS3(t)
	server.Open(t, remote.Options{})
	must(t, server.Client(t).EnableVersioning(t.Context(), server.URL.Bucket))
	proxy := remotetest.NewProxy(t, server)
	proxy.Set(remotetest.KMS())
	s, data := proxy.Open(t, remote.Options{}), random(5<<20)
	changed := slices.Clone(data)
	changed[len(data)-1] ^= 1
	for name, second := range map[string][]byte{"same": data, "changed": changed, "shorter": data[:10]} {
		must(t, s.Put(t.Context(), name, data))
		must(t, s.Put(t.Context(), name, second))
	}
	for _, o := range wantNames(t, s, "", "changed", "same", "shorter") {
		if hidden, err := remote.IsHidden(t.Context(), s, o.Name); err != nil || !o.MayBeHidden || hidden == (o.Name == "same") {
			t.Errorf("%+v: hidden %v, %v", o, hidden, err)
		}
	}

	reads := 0 // the second is that of the newer version
	proxy.Set(remotetest.Refuse(http.StatusForbidden, "AccessDenied").When(func(*http.Request) bool { reads++; return reads == 2 }).On(http.MethodGet, "versionId"))
	if hidden, err := remote.IsHidden(t.Context(), s, "changed"); err != nil || !hidden || reads != 2 {
		t.Errorf("a version with somebody else's key: hidden %v, %v", hidden, err)
	}
}

// An operation of several requests must not need them all to succeed in a row.
func TestS3SurvivesSteadyRefusals(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, paged(t, remotetest.MemoryS3(t)))
	s, names := proxy.Open(t, remote.Options{}), strings.Fields("a b c d e f g")
	for _, name := range names {
		must(t, s.Put(t.Context(), name, []byte(name)))
	}
	proxy.Set(remotetest.Unavailable().Every(2))
	wantNames(t, s, "", names...)
	must(t, errorOf(probe(t, proxy.Server, 0)))
}

func TestProbeFindsBadProviders(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	rule := func(text string) remotetest.Fault {
		return remotetest.Answer(http.StatusOK, "<LifecycleConfiguration><Rule><ID>r</ID>"+text+"</Rule></LifecycleConfiguration>").On(http.MethodGet, "lifecycle")
	}
	const enabled, expire = "<Status>Enabled</Status>", "<Expiration><Days>9</Days></Expiration>"
	denied := remotetest.Refuse(http.StatusForbidden, "AccessDenied")
	noRanges := func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		r.Header.Del("Range")
		server.ServeHTTP(w, r)
	}
	for i, c := range []struct {
		fault            remotetest.Fault
		failure, warning string
	}{
		{fault: remotetest.FlipBit(), failure: "changes data"},
		{fault: remotetest.Full(), failure: "is full"},
		{fault: remotetest.Answer(http.StatusNotImplemented, "<html>"), failure: "is the endpoint the address of the S3 API"},
		{fault: noRanges, failure: "reading a range"},
		{fault: remotetest.Answer(http.StatusOK, "").On(http.MethodPut, "probe"), failure: "does not list it"},
		{fault: remotetest.Answer(http.StatusNoContent, "").On(http.MethodDelete, ""), failure: "still exists"},
		{fault: rule(enabled + expire), failure: "lifecycle rule"},
		{fault: rule(enabled + expire + "<Filter><Prefix>site/packs</Prefix></Filter>"), failure: "lifecycle rule"},
		{fault: rule(enabled + "<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>"), failure: "lifecycle rule"},
		{fault: rule(enabled + "<Transition><Days>90</Days><StorageClass>GLACIER</StorageClass></Transition><Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition>"), failure: "lifecycle rule"},
		{fault: rule(enabled + "<NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><StorageClass>DEEP_ARCHIVE</StorageClass></NoncurrentVersionTransition>"), failure: "lifecycle rule"},
		{fault: rule(enabled + "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")},
		{fault: rule(enabled + "<Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition>")},
		{fault: rule(enabled + expire + "<Prefix>site2/</Prefix>")},
		{fault: rule("<Status>Disabled</Status>" + expire)},
		{fault: denied.On(http.MethodGet, "version")},
		{fault: remotetest.Refuse(http.StatusBadRequest, "InvalidRequest").On(http.MethodGet, "version")},
		{fault: denied.On(http.MethodGet, "lifecycle"), warning: "lifecycle rules"},
		{fault: denied.On(http.MethodDelete, ""), warning: "cannot be pruned"},
	} {
		proxy.Set(c.fault)
		report, err := probe(t, proxy.Server, 0)
		if c.failure != "" {
			wantError(t, err, nil, c.failure)
		} else if got := strings.Join(report.Warnings, "\n"); err != nil || !strings.Contains(got, c.warning) || c.warning == "" && got != "" {
			t.Errorf("case %d: %q, %v", i, got, err)
		}
	}
}

func TestProbeFindsLocksThatAreOnlyClaimed(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	proxy.Open(t, remote.Options{})
	must(t, proxy.Client(t).EnableVersioning(t.Context(), proxy.URL.Bucket))
	proxy.Set(remotetest.Answer(http.StatusOK, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2999-01-01T00:00:00Z</RetainUntilDate></Retention>").
		When(func(r *http.Request) bool { return r.URL.Query().Has("retention") }))
	wantError(t, errorOf(probe(t, proxy.Server, time.Hour)), nil, "does not enforce object lock", "attempt to delete")
	wantError(t, errorOf(probe(t, remotetest.Directory(t), time.Hour)), remote.ErrUnsupported)
}

func TestS3PrivateCA(t *testing.T) {
	t.Parallel()
	proxy := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	server := proxy.Server
	server.URL.Endpoint = strings.Replace(server.URL.Endpoint, "http:", "https:", 1)
	wantError(t, errorOf(probe(t, server, 0)), remote.ErrUntrusted, proxy.URL.String())

	secure := httptest.NewUnstartedServer(proxy)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	server.URL.Endpoint = secure.URL
	wantError(t, errorOf(probe(t, server, 0)), remote.ErrUntrusted, "--ca-file")
	server.Login.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	must(t, errorOf(probe(t, server, 0)))
}
