//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

const benchComposeService = `  web%d:
    image: localhost:5000/nginx:1
    ports: ["%[1]d:80"]
    volumes: ["./site:/etc/nginx/conf.d:ro"]
`

// BenchmarkCompose compares with Docker Compose: the time until ten new services answer, whose image the machine has, and
// what a client on another machine gets through a published port.
func BenchmarkCompose(b *testing.B) {
	Require(b)
	images, c := appImages(b), New(b, 2, WithoutInvariants())
	c.Node(0).Start()
	c.AwaitMembers(1)
	serveImages(b, c.Node(0), images)
	engines := map[string]composeEngine{"ours": isonomiaEngine{c}, "docker": startDockerEngine(b, images)}
	const firstPort = 8000
	for _, e := range engines {
		upNginx(b, e, firstPort, 1)
	}
	m := medians{}
	loads := map[string][]string{
		"small-req/s": {"/small", "-c32"},
		"new-conn/s":  {"/small", "-c8", "-HConnection: close"},
		"MiB/s":       {"/large", "-c4"},
	}
	for round := range 3 {
		for name, e := range engines {
			answered, returned := upNginx(b, e, firstPort+100*(round+1), 10)
			m.add(name+"-up-s", answered.Seconds())
			m.add(name+"-command-s", returned.Seconds())
			for unit, load := range loads {
				url := fmt.Sprintf("http://%s:%d%s", e.cluster().Node(0).Address(), firstPort, load[0])
				r := e.cluster().Node(1).Exec(b.Context(), "/usr/bin/wrk", append([]string{"-t1", "-d2", url}, load[1:]...)...)
				found := regexp.MustCompile(`Requests/sec: +(\S+)`).FindStringSubmatch(r.Stdout)
				if found == nil || strings.Contains(r.Stdout, "Non-2xx") {
					b.Fatalf("%s: %s%s", name, r.Stdout, r.Stderr)
				}
				rate, err := strconv.ParseFloat(found[1], 64)
				succeeded(b, err)
				m.add(name+"-"+unit, rate)
			}
		}
	}
	m.add("up-docker/ours", m.of("docker-up-s")/m.of("ours-up-s"))
	for unit := range loads {
		m.add(unit+"-ours/docker", m.of("ours-"+unit)/m.of("docker-"+unit))
	}
	m.report(b)
}

// upNginx starts a project of services on consecutive ports, and returns how long it took until all answered, and until the command had ended too.
func upNginx(b *testing.B, e composeEngine, port, services int) (answered, returned time.Duration) {
	project, n := fmt.Sprint("project", port), e.cluster().Node(0)
	files := map[string]string{
		"compose.yaml":   "services:\n",
		"site/site.conf": "server { listen 80; access_log off; sendfile on; root /etc/nginx/conf.d; }",
		"site/small":     strings.Repeat("x", 1<<10),
		"site/large":     strings.Repeat("x", 1<<20),
	}
	for i := range services {
		files["compose.yaml"] += fmt.Sprintf(benchComposeService, port+i)
	}
	for name, text := range files {
		path := filepath.Join(e.cluster().bin, project, name)
		succeeded(b, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	began, ended := time.Now(), make(chan struct{})
	go func() {
		defer close(ended)
		if err := e.up(project + "/compose.yaml").Failure(); err != nil {
			b.Error(err)
		}
	}()
	for i := range services {
		Await(b, "an answer", appsTimeout, func() error {
			r, err := n.HTTP(smokeTimeout).Get(fmt.Sprintf("http://%s:%d/small", n.Address(), port+i))
			if err != nil {
				return err
			}
			return r.Body.Close()
		})
	}
	answered = time.Since(began)
	<-ended
	return answered, time.Since(began)
}
