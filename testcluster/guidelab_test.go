package testcluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// guideLab is some bare machines, with stand-ins for the internet: Debian's mirror, a bucket, DNS and a CA.
type guideLab struct {
	*sshLab
	host    string
	env     []string // of the laptop's shell
	ca      *acmetest.CA
	cookies http.CookieJar
}

// likeAMachine lets containers run inside nspawn: they may mount proc and sysfs only where those are fully visible.
const likeAMachine = `mkdir -m 700 /run/whole; cd /run/whole; mkdir proc sys; mount -t proc proc proc; mount -t sysfs -o ro sysfs sys
: >/etc/ssh/banner; : >/root/.bashrc; echo "export COMPOSE_PROGRESS=plain PS1='"'` + guidePrompt + `'"'" >/root/.profile
`

func newGuideLab(t *testing.T, host string, machines int) *guideLab {
	needs(t, "/usr/sbin/runc", postgresPrograms)
	t.Setenv(RaceEnv, "0") // under the detector, packing takes many minutes
	t.Setenv("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network")
	l := &guideLab{sshLab: newSSHLab(t, machines), host: host}
	mirror, err := os.ReadFile("testdata/mirror.sh")
	l.check(err)
	for _, name := range l.names {
		l.on(name, likeAMachine+string(mirror))
	}
	l.cookies, err = cookiejar.New(nil)
	succeeded(t, err, place(Build(t), l.dir, "isonomia"))
	for name, command := range map[string]string{"ssh": "ssh", "scp": "scp -O"} { // they would look for their settings in root's home
		l.check(writeProgram(l.dir+"/"+name, []byte("#!/bin/sh\nexec /usr/bin/"+command+` -F ~/config "$@"`)))
	}
	l.ca = acmetest.Start(t, acmetest.Config{Host: ObserverHost, Inside: l.onLaptop, Dial: l.net.dial})
	bucket := remotetest.NewProxy(t, remotetest.MemoryS3(t))
	l.env = append([]string{"HOME=" + l.dir, "USER=kim", "PATH=" + l.dir + ":/usr/bin:/bin", "TERM=dumb", "PROMPT_COMMAND=PS1='" + guidePrompt + "'",
		"AWS_ENDPOINT_URL=http://" + l.serve(bucket)}, bucket.Env...)
	return l
}

func (l *guideLab) onLaptop(f func() error) error { return inside(l.net.sw.pid, []space{spaceNet}, f) }

// serve returns an address at which all machines reach the handler.
func (l *guideLab) serve(handler http.Handler) string {
	listener, err := l.net.listen(0)
	l.check(err)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // until Close
	l.t.Cleanup(func() { server.Close() })
	return listener.Addr().String()
}

func (l *guideLab) address(name string) netip.Addr {
	return nodeAddress(slices.Index(l.names, name) + 1)
}

func (l *guideLab) pointDNSAt(names ...string) {
	var addresses []netip.Addr
	for _, name := range names {
		addresses = append(addresses, l.address(name))
	}
	l.ca.SetHost(l.host, addresses...)
}

// replaceLetsEncrypt is the one change to the cluster that no page asks for.
func (l *guideLab) replaceLetsEncrypt() {
	l.check(os.WriteFile(l.dir+"/ca.pem", []byte(l.ca.DirectoryRoot), 0o600))
	l.isonomia(0, fmt.Sprintf("certificates settings --directory %s --ca-file %s/ca.pem --resolver %s", l.ca.Directory, l.dir, l.ca.Resolver))
}

// visit gets a page through one machine, or posts a form to it.
func (l *guideLab) visit(machine, url string, form io.Reader, want ...string) (string, error) {
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(l.t.Context(), method, url, form)
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Origin", request.URL.Scheme+"://"+l.host)
	request.Header.Set("Referer", url)
	browser := http.Client{Jar: l.cookies, Timeout: smokeTimeout / 2, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: l.ca.Roots},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return l.net.dial(ctx, network, strings.Replace(address, l.host, l.address(machine).String(), 1))
		}}}
	response, err := browser.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	page := string(body)
	if response.StatusCode != http.StatusOK || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(page, text) }) {
		err = fmt.Errorf("%s through %s: want %q, got %s: %.2000s", url, machine, want, response.Status, page)
	}
	return page, err
}

func (l *guideLab) awaitPage(machines []string, url string, want ...string) {
	l.t.Helper()
	for _, name := range machines {
		Await(l.t, url, labTimeout, func() error {
			_, err := l.visit(name, url, nil, want...)
			return err
		})
	}
}

// awaitReplica waits until one is in sync, and returns the machine of its primary.
func (l *guideLab) awaitReplica(system string) (primary string) {
	l.t.Helper()
	Await(l.t, "a replica in sync", labTimeout, func() error {
		var s api.Status
		l.query("status --system "+system, &s)
		i := slices.IndexFunc(s.Instances, func(i api.Instance) bool { return i.Role == "primary" && i.Ready && i.Replicated })
		if i < 0 {
			return errors.New(phases(s))
		}
		primary = s.Instances[i].Node
		return nil
	})
	return primary
}

// pullPlug ends all processes of a machine without a last packet, and returns the other machines.
func (l *guideLab) pullPlug(name string) []string {
	l.on(name, `systemd-run sh -c 'while ip link show eth0 | grep -q LOWER_UP; do sleep 0.1; done; systemctl poweroff --force --force'`)
	l.check(l.net.plug(slices.Index(l.names, name)+1, false))
	l.t.Log("the plug of", name, "is pulled")
	return slices.DeleteFunc(slices.Clone(l.names), func(other string) bool { return other == name })
}
