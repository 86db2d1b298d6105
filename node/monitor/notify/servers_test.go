package notify

import (
	"bufio"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// serve runs a program until the test ends, and returns one of its outputs.
func serve(t *testing.T, pipe func(*exec.Cmd) (io.ReadCloser, error), program string, args ...string) io.Reader {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	out, err := pipe(cmd)
	testkit.Check(t, err, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	return out
}

// loopbackCertificate returns a certificate, and a file with it and its key.
func loopbackCertificate(t *testing.T) (ca, file string) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, _ := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	file = filepath.Join(t.TempDir(), "server.pem")
	os.WriteFile(file, slices.Concat(cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600)
	return string(cert), file
}

func TestMail(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/usr/lib/python3/dist-packages/aiosmtpd"); err != nil {
		testkit.Missing(t, "python3-aiosmtpd")
	}
	ca, file := loopbackCertificate(t)
	sink := json.NewDecoder(serve(t, (*exec.Cmd).StdoutPipe, "/usr/bin/python3", "testdata/sink.py", file))
	var ports struct{ Plain, StartTLS, TLS int }
	testkit.Check(t, sink.Decode(&ports))
	for _, test := range []struct {
		url                 string
		port                int
		password, ca, fails string
	}{
		{"smtp+plain://", ports.Plain, "", "", ""},
		{"smtp://me@example.org@", ports.StartTLS, "canary", ca, ""},
		{"smtps://me%40example.org:canary@", ports.TLS, "", ca, ""},
		{"smtp://me@example.org@", ports.StartTLS, "wrong canary", ca, "535"},
		{"smtp://me@example.org@", ports.Plain, "canary", ca, "STARTTLS"},
		{"smtp://", ports.StartTLS, "", "", "certificate"},
		{"smtps://", ports.TLS, "", "", "certificate"},
	} {
		to := Target{Kind: state.ReceiverMail, URLs: []string{fmt.Sprint(test.url, "127.0.0.1:", test.port)}, Secret: test.password, CA: test.ca,
			Label: "Zürich", From: "Cluster <a@example.org>", To: []string{"b@example.org", "c@example.org"}}
		err := errors.Join(to.Check(), to.Send(t.Context(), sample(2, markup+"\r\n.\r\nBcc: d@example.org")))
		if err != nil || test.fails != "" {
			if text := fmt.Sprint(err); test.fails == "" || !strings.Contains(text, test.fails) || strings.Contains(text, "canary") {
				t.Errorf("%s: %v, want %q", test.url, err, test.fails)
			}
			continue
		}
		var got struct {
			To                  []string
			Subject, Type, Body string
			Login               bool
		}
		if err := sink.Decode(&got); err != nil || !slices.Equal(got.To, to.To) || got.Subject != "[Zürich] CRITICAL: service_unavailable shop/web and 1 more" ||
			got.Type != "text/plain" || strings.Count(got.Body, markup) != 2 || got.Login != (test.port != ports.Plain) {
			t.Errorf("%s: %+v, %v", test.url, got, err)
		}
	}
	for refused, partial := range map[string]bool{"gone@example.org": true, "busy@example.org": false} {
		to := Target{Kind: state.ReceiverMail, URLs: []string{fmt.Sprint("smtp+plain://127.0.0.1:", ports.Plain)},
			From: "a@example.org", To: []string{refused, "b@example.org"}}
		failure, _ := errors.AsType[*Error](to.Send(t.Context(), sample(1, "")))
		if failure == nil || failure.Partial != partial || !strings.Contains(failure.Reason, refused) {
			t.Fatalf("with %s: %+v", refused, failure)
		}
		var got struct{ To []string }
		if err := sink.Decode(&got); err != nil || !slices.Equal(got.To, to.To[1:]) {
			t.Errorf("with %s, the mail went to %q: %v", refused, got.To, err)
		}
	}
}

func startAlertmanager(t *testing.T) (url string) {
	program, err := exec.LookPath("prometheus-alertmanager")
	if err != nil {
		testkit.Missing(t, "prometheus-alertmanager")
	}
	dir := t.TempDir()
	os.WriteFile(dir+"/config.yml", []byte("route: {receiver: none}\nreceivers: [{name: none}]\n"), 0o600)
	log := bufio.NewScanner(serve(t, (*exec.Cmd).StderrPipe, program, "--config.file="+dir+"/config.yml", "--storage.path="+dir,
		"--web.listen-address=127.0.0.1:0", "--cluster.listen-address="))
	for listens := regexp.MustCompile(`address=(127\.0\.0\.1:[1-9]\d*)`); log.Scan(); {
		if found := listens.FindStringSubmatch(log.Text()); found != nil {
			return "http://" + found[1]
		}
		t.Log(log.Text())
	}
	t.Fatal("Alertmanager has ended")
	return ""
}

func activeAlerts(t *testing.T, url string) (alerts []alertmanagerAlert) {
	resp, err := http.Get(url + alertmanagerAPIPath)
	testkit.Check(t, err)
	defer resp.Body.Close()
	json.NewDecoder(resp.Body).Decode(&alerts)
	return alerts
}

func TestAlertmanager(t *testing.T) {
	t.Parallel()
	first, second := startAlertmanager(t), startAlertmanager(t)
	n := sample(2, markup)
	err := target(state.ReceiverAlertmanager, first+"/wrong", second).Send(t.Context(), n)
	if fmt.Sprint(err) != "instance 1 of 2: the answer was 404 Not Found" || len(activeAlerts(t, second)) != 2 {
		t.Errorf("with one instance broken: %v, and the other has %v", err, activeAlerts(t, second))
	}
	n.Alerts[1].Status, n.Alerts[1].Resolved = api.AlertResolved, time.Now().Add(-time.Second)
	testkit.Check(t, target(state.ReceiverAlertmanager, first+"/", second+alertmanagerAPIPath).Send(t.Context(), n))
	for _, url := range []string{first, second} {
		if got := activeAlerts(t, url); len(got) != 1 || got[0].Labels["id"] != "alert0" || got[0].Annotations["summary"] != markup || time.Until(got[0].EndsAt) < time.Hour {
			t.Errorf("%+v", got)
		}
	}
}
