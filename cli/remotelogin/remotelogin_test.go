package remotelogin

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

type env map[string]string

type result struct {
	remote.Login
	url, notices string
	err          error
}

func read(t *testing.T, e env, url string, args ...string) result {
	var f Flags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Register(flags)
	testkit.Check(t, flags.Parse(args))
	var notices strings.Builder
	u, login, err := f.Read(t.Context(), url, func(name string) string { return e[name] }, &notices)
	return result{login, u.String(), notices.String(), err}
}

func file(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	os.WriteFile(name, []byte(text), 0o600)
	return name
}

func TestS3FromEnvironment(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	e := env{"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret\r", "AWS_ENDPOINT_URL": "http://nas:9000/", "AWS_REGION": "r1",
		"AWS_CA_BUNDLE": file(t, remotetest.NewKey(t).Private+ca)}
	for url, want := range map[string]string{
		"s3://bucket/p":                   "s3://bucket/p?endpoint=http://nas:9000&region=r1",
		"s3://other:443/bucket?region=r2": "s3://bucket?endpoint=https://other:443&region=r2",
	} {
		if r := read(t, e, url); r.err != nil || r.url != want || r.AccessKey != "key" || r.SecretKey != "secret" || r.CA != ca {
			t.Errorf("%s: %#v", url, r)
		}
	}
}

func TestHostKey(t *testing.T) {
	server, other := remotetest.SSHD(t), remotetest.NewKey(t)
	home, url := t.TempDir(), server.URL.String()
	e := env{"HOME": home, "ISONOMIA_SFTP_PASSWORD": "p"}
	want := func(r result, pin string, shown bool) {
		t.Helper()
		if r.err != nil || !slices.Equal(r.HostKeys, []string{pin}) || strings.Contains(r.notices, pin) != shown || r.Scanned != shown {
			t.Errorf("got %v, %q, %v; want %s", r.HostKeys, r.notices, r.err, pin)
		}
	}
	want(read(t, e, url), server.Login.HostKeys[0], true)
	for _, given := range []string{other.Fingerprint, "256 " + other.Fingerprint + " root@nas (ED25519)", "nas " + other.Public} {
		want(read(t, e, url, "--host-key", given), other.Fingerprint, false)
	}
	known := "elsewhere " + remotetest.NewKey(t).Public + knownhosts.HashHostname(knownhosts.Normalize(server.URL.Host)) + " " + other.Public
	os.Mkdir(home+"/.ssh", 0o700)
	os.WriteFile(home+"/.ssh/known_hosts", []byte(known), 0o600)
	want(read(t, e, url), other.Fingerprint, false)
	os.WriteFile(home+"/.ssh/known_hosts", []byte(known+"@revoked * "+other.Public), 0o600)
	if r := read(t, e, url); r.err == nil || !strings.Contains(r.err.Error(), "revoked") {
		t.Errorf("a revoked key: %v, %v", r.HostKeys, r.err)
	}
}

func TestFilesFromWindows(t *testing.T) {
	key := remotetest.NewKey(t)
	r := read(t, env{"USER": "me"}, "sftp://nas/b", "--host-key", key.Fingerprint, "--password-file", file(t, "\ufeffpass word \r\n"),
		"--ssh-key-file", file(t, "\ufeff"+strings.ReplaceAll(key.Private, "\n", "\r\n")))
	if r.err != nil || r.Password != "pass word " || r.PrivateKey == "" || r.url != "sftp://me@nas/b" {
		t.Errorf("%#v", r)
	}
}

func TestBadLogins(t *testing.T) {
	key := remotetest.NewKey(t)
	raw, _ := ssh.ParseRawPrivateKey([]byte(key.Private))
	protected, _ := ssh.MarshalPrivateKeyWithPassphrase(raw, "", []byte("p"))
	aws := env{"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "hunter2"}
	sftp := func(args ...string) result {
		return read(t, nil, "sftp://me@nas/b", append(args, "--host-key", key.Fingerprint)...)
	}
	for want, r := range map[string]result{
		"set AWS_ACCESS_KEY_ID": read(t, nil, "s3://bucket"),
		"$AWS_ENDPOINT_URL":     read(t, env{"AWS_ENDPOINT_URL": "https://k:hunter2@nas"}, "s3://bucket"),
		"$AWS_REGION":           read(t, env{"AWS_REGION": "EU (Ireland)"}, "s3://bucket"),
		"PEM":                   read(t, aws, "s3://bucket", "--ca-file", key.File),
		"only for sftp":         read(t, aws, "s3://bucket", "--ssh-key-file", key.File),
		"needs a login":         sftp(),
		"no such file":          sftp("--password-file", "hunter2"),
		"one line":              sftp("--password-file", file(t, "me\nhunter2\n")),
		"without .pub":          sftp("--ssh-key-file", key.File+".pub"),
		"has a passphrase":      sftp("--ssh-key-file", file(t, string(pem.EncodeToMemory(protected)))),
		"must be a fingerprint": sftp("--ssh-key-file", key.File, "--host-key", "SHA256:short"),
	} {
		if r.err == nil || !strings.Contains(r.err.Error(), want) || strings.Contains(r.err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", r.err, want)
		}
	}
}
