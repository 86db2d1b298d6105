//go:build linux

package testcluster

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// registryLogins is a file of htpasswd, in which ann has the password se:same.
const registryLogins = "ann:$2y$04$yChscyVoqT9.Ztziguq6JOQkc8pwUfMwFteRnIDNswxEfb/2vZfOu\n"

// distribution is Debian's docker-registry, running on a node. It asks for a login.
type distribution struct {
	t       *testing.T
	node    *Node
	host    string
	storage string
	options []remote.Option
}

// startDistribution serves plain HTTP if trusted is nil, and otherwise TLS with the node's registry.pem.
func startDistribution(t *testing.T, n *Node, port int, trusted *x509.CertPool) distribution {
	t.Helper()
	d := distribution{t: t, node: n, host: fmt.Sprintf("%s:%d", n.Address(), port), storage: fmt.Sprint("/tmp/registry-", port), options: []remote.Option{
		remote.WithAuth(&authn.Basic{Username: "ann", Password: "se:same"}),
		remote.WithTransport(&http.Transport{DialContext: n.DialContext, TLSClientConfig: &tls.Config{RootCAs: trusted}})}}
	listener := fmt.Sprintf("addr: %q", d.host)
	if trusted != nil {
		listener += fmt.Sprintf(", tls: {certificate: %[1]s/registry.pem, key: %[1]s/registry.key}", etcDir)
	}
	config := fmt.Sprint("registry-", port, ".yml")
	succeeded(t, n.WriteEtc("htpasswd", registryLogins))
	succeeded(t, n.WriteEtc(config, fmt.Sprintf("{version: 0.1, storage: {filesystem: {rootdirectory: %s}}, auth: {htpasswd: {realm: images, path: %s/htpasswd}}, http: {%s}}",
		d.storage, etcDir, listener)))
	// Without these capabilities the modes of its files hold for the registry, although it is root.
	task, err := n.Spawn(nil, "/usr/bin/setpriv", "--bounding-set=-dac_override,-dac_read_search", "/usr/bin/docker-registry", "serve", etcDir+"/"+config)
	succeeded(t, err)
	t.Cleanup(task.Stop)
	Await(t, "the registry to listen", smokeTimeout, func() error {
		conn, err := n.DialContext(t.Context(), "tcp", d.host)
		if err != nil {
			return fmt.Errorf("%w; it printed %s", err, task.Output())
		}
		return conn.Close()
	})
	return d
}

func (d distribution) push(tag string, img v1.Image) {
	d.t.Helper()
	ref, err := name.ParseReference(d.host+"/web:"+tag, name.Insecure)
	succeeded(d.t, err)
	succeeded(d.t, remote.Write(ref, img, d.options...))
}

// breakListOfTags leaves each tag readable, but not the directory that lists them.
func (d distribution) breakListOfTags() {
	d.t.Helper()
	succeeded(d.t, d.node.Exec(d.t.Context(), "/bin/chmod", "0300", d.storage+"/docker/registry/v2/repositories/web/_manifests/tags").Failure())
}

func (d distribution) secret() string {
	return "registry-" + strings.NewReplacer(".", "-", ":", "_").Replace(d.host)
}

// certifyRegistry writes a certificate for the node's address, with its key, to the node. It returns the certificate.
func certifyRegistry(t *testing.T, n *Node) []byte {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	succeeded(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{n.Address().AsSlice()}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	succeeded(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	succeeded(t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	succeeded(t, n.WriteEtc("registry.pem", string(certificate)))
	succeeded(t, n.WriteEtc("registry.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))))
	return certificate
}

// TestUpdateCheckAgainstDockerRegistry: the command line and the node, which checks for the dashboard, say "up to date" only if they have compared
// everything.
func TestUpdateCheckAgainstDockerRegistry(t *testing.T) {
	Require(t)
	needs(t, "/usr/bin/docker-registry", "/usr/bin/setpriv")
	testkit.NeedOverlays(t)
	t.Parallel()
	n := New(t, 1).Node(0)
	certificate, trusted := certifyRegistry(t, n), x509.NewCertPool()
	trusted.AppendCertsFromPEM(certificate)
	n.Start(WithEnv("SSL_CERT_FILE=" + etcDir + "/registry.pem"))
	secure, plain := startDistribution(t, n, registryPort, trusted), startDistribution(t, n, registryPort+1, nil)
	const service = "service %q {\n type = \"image\"\n image = \"%s/web:1.0\"\n port \"http\" { to = 80 }\n}\n"
	dir := writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(service+service, "plain", plain.host, "secure", secure.host),
		"registry.pem": string(certificate), "login": "ann:se:same\n", "wrong": "ann:sesame\n"}, nil)
	run := func(args ...string) Result {
		return n.machine.run(t.Context(), []space{spaceNet, spaceUTS}, n.program, args,
			[]string{"ISONOMIA_NODE=" + n.Socket(), "SSL_CERT_FILE=" + dir + "/registry.pem", "XDG_CACHE_HOME=" + dir + "/.cache"})
	}
	expect := func(when, want string) {
		t.Helper()
		var here, there []api.ServiceImage
		succeeded(t, json.Unmarshal([]byte(run("images", "--json").Stdout), &here))
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/images/check", strings.NewReader("{}"))
		succeeded(t, err)
		resp, err := n.API().RoundTrip(req)
		succeeded(t, err)
		defer resp.Body.Close()
		succeeded(t, json.NewDecoder(resp.Body).Decode(&there))
		if len(here) != 2 || len(there) != 2 {
			t.Fatalf("%s: %+v and %+v", when, here, there)
		}
		for _, row := range append(here, there...) {
			u := row.Update
			got := fmt.Sprintf("current %v, moved %v, newer %v; %s", u.UpToDate, u.Moved != nil, u.NewerTags, u.Error)
			if !strings.HasPrefix(got, want) || strings.HasSuffix(want, "; ") && got != want {
				t.Errorf("%s, %s: %s\nwant %s", when, row.Service, got, want)
			}
		}
	}
	first, both := testServiceImage(t), []distribution{secure, plain}
	second := mutate.Annotations(first, map[string]string{"build": "2"}).(v1.Image)
	setLogin := func(file string) {
		for _, d := range both {
			deployed(t, run("secret", "set", d.secret(), "--file", dir+"/"+file))
		}
	}
	for _, d := range both {
		d.push("1.0", first)
	}
	setLogin("login")
	deployed(t, run("deploy", "--yes", "--insecure-registry", plain.host, dir))
	expect("at first", "current true, moved false, newer []; ")
	says(t, cli(t, n, "images", "secure"), 0, "unknown", "certificate") // this command line does not trust the registry

	for _, d := range both {
		d.breakListOfTags()
	}
	expect("without a list", "current false, moved false, newer []; newer tags were not checked")
	says(t, run("images"), 0, "unknown", "newer tags were not checked")
	says(t, run("audit"), 0, "newer images: failed: plain: newer tags were not checked")

	for _, d := range both {
		d.push("1.0", second)
	}
	expect("with a moved tag, and without a list", "current false, moved true, newer []; newer tags were not checked")

	for _, d := range both {
		succeeded(t, n.Exec(t.Context(), "/bin/chmod", "-R", "u+r", d.storage).Failure())
		d.push("1.10", second)
		d.push("2.0", second)
	}
	expect("with newer tags", "current false, moved true, newer [1.10 2.0]; ")
	says(t, run("images"), 0, "the tag is now", "newer: 1.10, 2.0")

	setLogin("wrong")
	expect("with a wrong password", "current false, moved false, newer []; the registry refuses access")
}
