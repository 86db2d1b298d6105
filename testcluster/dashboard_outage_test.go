//go:build linux

package testcluster

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// outageShop keeps its services off n1, which serves the dashboard. It publishes the volume of web.
const outageShop = `  db: &quick {image: ./image.tar, command: ['exec httpd -f -h /etc'], stop_signal: SIGKILL, healthcheck: {test: 'true', interval: 1s}, tmpfs: /data,
    deploy: {update_config: {monitor: 1ms}}, volumes: ["orders:/kept"], x-isonomia: {placement: {nodes: [n2, n3]}}}
  web: {<<: *quick, image: 'localhost:5000/shop:1.0', command: ['echo open > /kept/index.html; exec httpd -f -h /kept'], depends_on: [db], volumes: ["uploads:/kept"],
    x-isonomia: {placement: {nodes: [n2, n3]}, ingress: {host: shop.test, port: 80, tls: "off"}}}
  report: {image: ./image.tar, command: ['echo the report is written'], tmpfs: /data, x-isonomia: {schedule: "0 3 29 2 *"}}
  broken: {image: ./image.tar, command: ['echo no such report; exit 3'], tmpfs: /data, x-isonomia: {schedule: "0 3 29 2 *", placement: {nodes: [n1]}}}
  worker: {image: ./image.tar, command: ['echo at work; exec sleep 1000000'], stop_signal: SIGKILL, tmpfs: /data,
    deploy: {replicas: 2, update_config: {monitor: 1ms}}, x-isonomia: {placement: {nodes: [n1]}}}
volumes: {orders: , uploads: }
`

// outageLedger has a replica, whose promotion is left to a person.
const outageLedger = `
service "postgres" {
  type     = "postgresql"
  replicas = 1
  state { take_over = "never" }
}
distribution {
  pin = { postgres = ["n1", %q] }
}`

// outageWiki has data without a second copy.
const outageWiki = `
service "pages" {
  type = "process"
  run { command = ["sleep", "1000000"] }
  state {}
}
distribution {
  pin = { pages = [%q] }
}`

// TestDashboardEndsAnOutage_Long prepares a cluster for the steps in node/dashboard/test/phone.js.
func TestDashboardEndsAnOutage_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", postgresPrograms)
	b := newBrowser(t)
	c := real(t, 3, WithAgentArgs("--https", dashboardHTTPS))
	n := c.Node(0)
	c.AwaitVoters(3)
	shop := newComposeProject(t, n, "shop")
	images := serveShopImages(shop)
	images.publish("1.0", "1.0.0")
	deployed(t, shop.up(outageShop))
	shop.prints("web", "echo precious > /kept/photo", "")
	deployed(t, shop.cli("snapshot"))
	dataNode := c.NodeNamed(shop.programs()["web"].node)
	for system, text := range map[string]string{"ledger": fmt.Sprintf(outageLedger, dataNode.Name), "wiki": fmt.Sprintf(outageWiki, dataNode.Name)} {
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": text}, nil), "--system", system))
	}
	deployed(t, cli(t, n, "snapshot", "pages", "--system", "wiki"))

	deployed(t, cli(t, n, "alerts", "receiver", "add", "ops", "command", "--", "/bin/true"))
	deployed(t, cli(t, n, "alerts", "timing", "check=1s", "delay=1s"))

	siteAnswers := func(want string) func() string {
		return func() string {
			awaitSite(t, n, "http://shop.test/photo", want)
			return ""
		}
	}
	b.verbs = map[string]func() string{
		"site-answers":     siteAnswers("precious"),
		"site-answers-503": siteAnswers("status 503"),
		"publish-updates": func() string {
			images.publish("1.0", "1.0.1")
			images.publish("1.1", "1.1.0")
			return ""
		},
		"count-registry-requests": func() string { return fmt.Sprint(images.requests.Load()) },
		"power-off-data-node": func() string {
			shop.awaitNewestCopied()
			shop.prints("web", "echo late > /kept/late", "")
			dataNode.PowerOff()
			return ""
		},
		"power-on-data-node": func() string {
			dataNode.PowerOn()
			return ""
		},
	}
	t.Logf("%s", b.run(n, "test/phone.js", "HTTPS=https://"+forwardInto(t, func() *Node { return n }, dashboardHTTPS), "DATA_NODE="+dataNode.Name))
}

// shopImages is a registry at localhost:5000 of a project's node.
type shopImages struct {
	project  volumeProject
	requests atomic.Int64
}

func serveShopImages(p volumeProject) *shopImages {
	images := &shopImages{project: p}
	store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	serveImages(p.T, p.node, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		images.requests.Add(1)
		store.ServeHTTP(w, r)
	}))
	return images
}

// publish pushes the files of the project's image as a version that was built two days ago.
func (s *shopImages) publish(tag, version string) {
	t := s.project.T
	t.Helper()
	layer, err := tarball.LayerFromFile(filepath.Join(s.project.dir, "layer.tar"))
	succeeded(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Created: v1.Time{Time: time.Now().Add(-50 * time.Hour)},
		RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: []string{"sh", "-ec"}, Labels: map[string]string{"org.opencontainers.image.version": version}}})
	succeeded(t, err)
	image, err = mutate.AppendLayers(image, layer)
	succeeded(t, err)
	reference, err := name.ParseReference("127.0.0.1:5000/shop:" + tag)
	succeeded(t, err)
	succeeded(t, remote.Write(reference, image, remote.WithTransport(&http.Transport{DialContext: s.project.node.DialContext})))
}

// awaitNewestCopied waits until another node has the newest snapshot of each store.
func (p volumeProject) awaitNewestCopied() {
	p.Helper()
	Await(p.T, "the second copies", 2*smokeTimeout, func() error {
		snapshots, err := p.node.API().Snapshots(p.Context(), p.system, "")
		newest := map[string]api.Snapshot{}
		for _, snapshot := range snapshots {
			if snapshot.Generation > newest[snapshot.Service].Generation {
				newest[snapshot.Service] = snapshot
			}
		}
		for service, snapshot := range newest {
			if len(snapshot.Holders) < 2 {
				return fmt.Errorf("only %v has snapshot %d of %s", snapshot.Holders, snapshot.Generation, service)
			}
		}
		return err
	})
}
